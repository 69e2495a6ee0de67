package server

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

// serveUsers adds the routes by which users are listed, added and removed.
func serveUsers(mux *http.ServeMux, cfg Config) {
	mux.HandleFunc("GET /v1/users", func(w http.ResponseWriter, _ *http.Request) { answer(w, cfg.Users.List(), nil) })
	mux.HandleFunc("POST /v1/users", within(changeLimit, func(ctx context.Context, r *http.Request) (api.User, error) {
		return addUser(ctx, cfg, r)
	}))
	mux.HandleFunc("DELETE /v1/users/{name}", within(changeLimit, func(ctx context.Context, r *http.Request) (api.UserRemoved, error) {
		pending, err := changeUsers(ctx, cfg, func() error { return cfg.Users.Remove(r.PathValue("name")) })
		return api.UserRemoved{Pending: pending}, err
	}))
}

func addUser(ctx context.Context, cfg Config, r *http.Request) (user api.User, err error) {
	if err := json.NewDecoder(r.Body).Decode(&user); err != nil {
		return user, api.Errorf(http.StatusBadRequest, `the body must be such as {"name": "anna", "role": "viewer"}: %v`, err)
	}
	pending, err := changeUsers(ctx, cfg, func() (err error) {
		user, err = cfg.Users.Add(time.Now(), user)
		return err
	})
	if err == nil {
		auditEntry(ctx).Action = fmt.Sprintf("add user %s as %s", user.Name, user.Role)
		if cfg.UserAdded != nil {
			cfg.UserAdded(user.Name, user.Role)
		}
	}
	user.Pending = pending
	return user, err
}

// changeUsers makes a change on both hosts. pending says why the partner doesn't have it yet.
func changeUsers(ctx context.Context, cfg Config, change func() error) (pending string, err error) {
	_ = cfg.Users.Sync(ctx) // to start from the partner's changes, if it can be reached
	if err := change(); err != nil {
		return "", err
	}
	if err := cfg.Users.Sync(ctx); err != nil {
		return api.OneLine(err.Error()), nil
	}
	return "", nil
}

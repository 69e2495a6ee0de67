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
	mux.HandleFunc("POST /v1/users", within(changeLimit, func(_ context.Context, r *http.Request) (api.User, error) { return addUser(cfg, r) }))
	mux.HandleFunc("DELETE /v1/users/{name}", func(w http.ResponseWriter, r *http.Request) {
		answer(w, struct{}{}, cfg.Users.Remove(r.PathValue("name")))
	})
}

func addUser(cfg Config, r *http.Request) (user api.User, err error) {
	if err := json.NewDecoder(r.Body).Decode(&user); err != nil {
		return user, api.Errorf(http.StatusBadRequest, `the body must be such as {"name": "anna", "role": "viewer"}: %v`, err)
	}
	if user, err = cfg.Users.Add(time.Now(), user); err == nil && cfg.Asked != nil {
		cfg.Asked(api.Event{At: time.Now(), Kind: api.EventUser, Reason: api.ReasonUserAdded, What: fmt.Sprintf("user %s was added, as %s", user.Name, user.Role)})
	}
	return user, err
}

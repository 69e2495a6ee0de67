package server

import (
	"context"
	"fmt"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/ops"
)

func registerUsers(t ops.Table, cfg Config) {
	ops.ListUsers.Register(t, func(context.Context) []api.User { return cfg.Users.List() })
	ops.AddUser.Register(t, func(ctx context.Context, user api.User) (api.User, error) {
		return addUser(ctx, cfg, func() (api.User, error) { return cfg.Users.Add(time.Now(), user) })
	})
	ops.RemoveUser.Register(t, func(ctx context.Context, name string) (api.UserRemoved, error) {
		pending, err := changeUsers(ctx, cfg, func() error { return cfg.Users.Remove(name) })
		return api.UserRemoved{Pending: pending}, err
	})
}

func addUser(ctx context.Context, cfg Config, add func() (api.User, error)) (api.User, error) {
	var user api.User
	pending, err := changeUsers(ctx, cfg, func() (err error) {
		user, err = add()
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

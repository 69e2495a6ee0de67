package server

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"image/png"
	"net/http"
	"slices"

	"github.com/pquerna/otp/totp"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/login"
	"github.com/duet-ft/duet/hvd/daemon/ops"
)

// accounts serves users' passwords, second factors and saved logins.
type accounts struct {
	cfg  Config
	door *login.Door
}

func (a accounts) register(t ops.Table) {
	ops.ChangeAccount.Register(t, func(ctx context.Context, c api.AccountChange) (api.AccountChanged, error) {
		name, err := personOf(ctx)
		if err != nil {
			return api.AccountChanged{}, err
		}
		return a.change(ctx, name, c, false)
	})
	ops.ResetAccount.Register(t, func(ctx context.Context, name string, c api.AccountChange) (api.AccountChanged, error) {
		return a.change(ctx, name, c, true)
	})
	ops.NewTOTPKey.Register(t, newTOTPKey)
	ops.AddLogin.Register(t, func(ctx context.Context, l api.NewLogin) (api.User, error) {
		return addUser(ctx, a.cfg, func() (api.User, error) { return a.door.AddLogin(requestOf(ctx), l.Computer) })
	})
	ops.EndLogin.Register(t, a.endLogin)
	ops.GetLoginPolicy.Register(t, func(context.Context) (api.LoginPolicy, error) { return a.policy(), nil })
	ops.SetLoginPolicy.Register(t, a.setPolicy)
}

type requestKey struct{}

func requestOf(ctx context.Context) login.Request {
	r, _ := ctx.Value(requestKey{}).(login.Request)
	return r
}

// personOf names the caller, or the user whose saved login it is.
func personOf(ctx context.Context) (string, error) {
	user := userOf(ctx)
	if user.Name == "" || user.MadeWith == api.MadeWithHost {
		return "", api.Errorf(http.StatusBadRequest, "you are logged in with the host's password or token: log in as a user, or name one")
	}
	return cmp.Or(user.MadeWith, user.Name), nil
}

func (a accounts) change(ctx context.Context, name string, c api.AccountChange, reset bool) (api.AccountChanged, error) {
	e := auditEntry(ctx)
	if c.NewPassword != "" {
		e.Action += ", set its password"
	}
	if c.NewTOTP != "" {
		e.Action += ", set its second factor"
	} else if c.RemoveTOTP {
		e.Action += ", remove its second factor"
	}
	pending, err := changeUsers(ctx, a.cfg, func() error { return a.cfg.Users.ChangeAccount(requestOf(ctx), name, c, reset) })
	if err == nil && a.cfg.Users.PartnerLacksAccounts.Load() {
		pending = "it runs 0.2.0, and takes only tokens and the host's password until it is updated"
	}
	warning, _ := requestOf(ctx).Judge(c.NewPassword, name) // ChangeAccount has returned that error.
	return api.AccountChanged{Logins: a.cfg.Users.Logins(name), Pending: pending, Warning: warning}, err
}

func (a accounts) setPolicy(ctx context.Context, p api.LoginPolicy) (api.LoginPolicy, error) {
	auditEntry(ctx).Action += fmt.Sprintf(": require_totp=%t", p.RequireTOTP)
	pending, err := changeUsers(ctx, a.cfg, func() error { return a.cfg.Users.RequireTOTP(p.RequireTOTP) })
	if err == nil && pending == "" { // Only a further exchange shows whether the partner has kept it.
		_ = a.cfg.Users.Sync(ctx)
		return a.policy(), nil
	}
	return api.LoginPolicy{RequireTOTP: p.RequireTOTP, Pending: pending}, err
}

func (a accounts) policy() api.LoginPolicy {
	p := api.LoginPolicy{RequireTOTP: a.cfg.Users.RequiresTOTP()}
	if a.cfg.Users.PartnerIgnoresTOTP() {
		p.Pending = "its web UI takes logins without a code until it is reached, and has a release after 0.3.0"
	}
	return p
}

func (a accounts) endLogin(ctx context.Context, name string) (api.UserRemoved, error) {
	person, err := personOf(ctx)
	if err != nil {
		return api.UserRemoved{}, err
	}
	pending, err := changeUsers(ctx, a.cfg, func() error {
		if !slices.Contains(a.cfg.Users.Logins(person), name) {
			return api.Errorf(http.StatusNotFound, "user %s has no login %.40q", person, name)
		}
		return a.cfg.Users.Remove(name)
	})
	return api.UserRemoved{Pending: pending}, err
}

func newTOTPKey(ctx context.Context) (api.TOTPKey, error) {
	name, err := personOf(ctx)
	if err != nil {
		return api.TOTPKey{}, err
	}
	key, err := totp.Generate(totp.GenerateOpts{Issuer: "Duet", AccountName: name})
	if err != nil {
		return api.TOTPKey{}, err
	}
	var file bytes.Buffer
	picture, err := key.Image(200, 200)
	if err == nil {
		err = png.Encode(&file, picture)
	}
	return api.TOTPKey{Secret: key.Secret(), QR: "data:image/png;base64," + base64.StdEncoding.EncodeToString(file.Bytes())}, err
}

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/login/weak"
)

const codePrompt = "Code from the authenticator app: "

func accountCommands() []command {
	const input = " A script gives each answer as a line of standard input."
	return []command{
		{
			name: "user password", args: "[USER]", short: "Set a password",
			long:    "Without USER it is your own: it asks for your current password and code, if you have them, and the new password." + input,
			example: "duet user password anna", flags: endLoginsFlag, asks: true, endless: true, run: setPassword,
		},
		{
			name: "user totp", args: "on|off [USER]", short: "Add or remove a second factor",
			long:    "It asks for your password, and a code from your authenticator app. An operator can turn off that of any USER." + input,
			example: "duet user totp on", flags: endLoginsFlag, asks: true, endless: true, run: setTOTP,
		},
		{
			name: "user require-totp", args: "[on|off]", short: "Require a second factor for the web UI, or show that setting",
			long: "When it is on, only a user's password with a code opens the web UI, or makes a login. " +
				"Tokens and saved logins still work for duet and the API.",
			example: "duet user require-totp on", json: true, run: requireTOTP,
		},
	}
}

func endLoginsFlag(f *pflag.FlagSet) {
	f.Bool("end-logins", false, "end the other logins that were made with the password")
}

func setPassword(ctx context.Context, e env) error {
	return e.changeAccount(ctx, e.args, "the password is set", func(c *api.AccountChange, user string) (err error) {
		if c.NewPassword, err = e.readPassword(ctx, "New password: "); err != nil || !terminal(e.in) {
			return err
		}
		if err := weak.Check(c.NewPassword, user); err != nil && c.NewPassword != "" {
			return err
		}
		if again, err := e.readPassword(ctx, "Repeat it: "); err != nil || again != c.NewPassword {
			return cmp.Or(err, errors.New("the two passwords differ"))
		}
		return nil
	})
}

func setTOTP(ctx context.Context, e env) error {
	if e.args[0] == "off" {
		return e.changeAccount(ctx, e.args[1:], "the second factor is off", func(c *api.AccountChange, _ string) error {
			c.RemoveTOTP = true
			return nil
		})
	}
	if e.args[0] != "on" || len(e.args) > 1 {
		return e.misuse("expected on, off, or off USER")
	}
	return e.changeAccount(ctx, nil, "the second factor is on; tokens keep working without a code", func(c *api.AccountChange, _ string) error {
		key, err := bounded(ctx, e.timeout, e.client.NewTOTPKey)
		if err != nil {
			return err
		}
		e.note("Enter this key in your authenticator app: %s", key.Secret)
		c.NewTOTP = key.Secret
		c.NewCode, err = e.readPassword(ctx, "Code for that key: ")
		return err
	})
}

func requireTOTP(ctx context.Context, e env) (err error) {
	var p api.LoginPolicy
	switch wish := strings.ToLower(strings.Join(e.args, "")); wish {
	case "":
		p, err = e.client.LoginPolicy(ctx)
	case "on", "off":
		p, err = e.client.SetLoginPolicy(ctx, api.LoginPolicy{RequireTOTP: wish == "on"})
	default:
		return e.misuse("expected on or off")
	}
	switch {
	case refusedWith(err, http.StatusNotFound):
		return errors.New("this host's release can't require a second factor: update it first")
	case err != nil:
		return err
	case e.json:
		return e.print(p)
	}
	e.notePending(p.Pending)
	if p.RequireTOTP {
		return e.say("the web UI requires a second factor")
	}
	return e.say("the web UI doesn't require a second factor")
}

// warnOfPassword prints a host's warning only at a terminal. Scripts for 0.3.0 may take any line on
// standard error for a failure.
func (e env) warnOfPassword(warning string) {
	if warning != "" && terminal(e.notes) {
		e.note("warning: %s", warning)
	}
}

// readPassword drops what an editor puts around a line.
func (e env) readPassword(ctx context.Context, prompt string) (string, error) {
	line, err := e.readSecret(ctx, prompt)
	return strings.TrimSpace(strings.TrimPrefix(line, "\ufeff")), err
}

// me returns the user who is logged in. The host's own token has no name.
func (e env) me(ctx context.Context) (api.User, error) {
	status, err := bounded(ctx, e.timeout, e.client.Status)
	return *cmp.Or(status.User, &api.User{}), err
}

// changeAccount changes the account of the user that is named, or else one's own.
func (e env) changeAccount(ctx context.Context, named []string, done string, fill func(_ *api.AccountChange, user string) error) error {
	var c api.AccountChange
	own, end := len(named) == 0, e.client.EndLogin
	me, err := e.me(ctx)
	if err == nil && own && me.HasPassword {
		c.Password, err = e.readPassword(ctx, "Current password: ")
	}
	if err == nil && own && me.HasTOTP {
		c.Code, err = e.readPassword(ctx, codePrompt)
	}
	if err == nil {
		err = fill(&c, cmp.Or(strings.Join(named, ""), me.MadeWith, me.Name))
	}
	if err != nil {
		return err
	}
	changed, err := bounded(ctx, e.timeout, func(ctx context.Context) (api.AccountChanged, error) {
		if own {
			return e.client.ChangeAccount(ctx, c)
		}
		end = e.client.DeleteUser
		return e.client.ResetAccount(ctx, named[0], c)
	})
	if err != nil {
		return err
	}
	e.warnOfPassword(changed.Warning)
	e.notePending(changed.Pending)
	return errors.Join(e.say("%s", done), e.offerToEnd(ctx, me, changed.Logins, end))
}

func (e env) notePending(why string) {
	if why != "" {
		e.note("the other host gets this change later: %s", why)
	}
}

// offerToEnd names logins, but for the one in use, and ends them if the user wants that.
func (e env) offerToEnd(ctx context.Context, me api.User, logins []string, end func(context.Context, string) (api.UserRemoved, error)) error {
	if logins = slices.DeleteFunc(logins, func(name string) bool { return name == me.Name }); len(logins) == 0 {
		return nil
	}
	e.note("logins that were made before this change: %s", strings.Join(logins, ", "))
	if !e.on("end-logins") && (!e.interactive() || e.ask(ctx, "End them?") != nil) {
		e.note("they still work; --end-logins or duet user remove ends them")
		return nil
	}
	for _, name := range logins {
		removed, err := bounded(ctx, e.timeout, func(ctx context.Context) (api.UserRemoved, error) { return end(ctx, name) })
		if err != nil {
			return fmt.Errorf("login %s still works: %w", name, err)
		}
		e.note("login %s is ended", name)
		e.notePending(removed.Pending)
	}
	return nil
}

// offerToEndHostLogins follows a change of settings, if that has the host's password or token.
func (e env) offerToEndHostLogins(ctx context.Context, changed []string) error {
	if !slices.Contains(changed, "password") && !slices.Contains(changed, "token") && !e.flags.Changed("end-logins") {
		return nil
	}
	var me api.User
	users, err := bounded(ctx, e.timeout, func(ctx context.Context) (_ []api.User, err error) {
		if me, err = e.me(ctx); err != nil { // the token or the address may be new
			c, err := e.target.race(ctx, e.target.hosts[0], true)
			if err != nil {
				return nil, err
			}
			e.client, me = c.client, *cmp.Or(c.status.User, &me)
		}
		return e.client.Users(ctx)
	})
	if err != nil && e.on("end-logins") {
		return fmt.Errorf("the settings are changed, but earlier logins still work: %w", err)
	} else if err != nil {
		e.note("earlier logins still work: see duet user list")
	}
	var logins []string
	for _, u := range users {
		if u.MadeWith == api.MadeWithHost {
			logins = append(logins, u.Name)
		}
	}
	return e.offerToEnd(ctx, me, logins, e.client.DeleteUser)
}

// authenticateAs gives the login a token for a user's name, password and code.
func (s *loggingIn) authenticateAs(ctx context.Context, name string) error {
	password, err := s.readPassword(ctx, "Password: ")
	if err != nil {
		return err
	}
	code := ""
	open := func(ctx context.Context) (*api.Client, error) {
		return s.dial(s.host, "").OpenUserSession(ctx, name, password, code)
	}
	session, err := bounded(ctx, s.timeout, open)
	if refusedWith(err, http.StatusUnauthorized) {
		if code, err = s.readPassword(ctx, codePrompt); err == nil {
			session, err = bounded(ctx, s.timeout, open)
		}
	}
	if err != nil {
		return errors.New(err.Error()) // without the advice for a wrong token
	}
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	defer session.CloseSession(ctx) // else it expires
	l := s.login
	before := s.status(ctx, s.host, l.Token)
	if before != nil && before.User != nil && strings.EqualFold(before.User.MadeWith, name) {
		return nil // logging in again adds no second user
	}
	computer, _ := os.Hostname() // the name does without
	u, err := session.AddLogin(ctx, nameOf(computer, 16))
	if err != nil {
		return err
	}
	if before != nil && l.User != "" {
		s.note("this computer's earlier login stays a user of the pair: duet user remove %s", l.User)
	}
	l.User, l.Token = u.Name, u.Token
	return nil
}

// logsInBy says how a user logs in.
func logsInBy(u api.User) string {
	switch {
	case u.MadeWith == api.MadeWithHost:
		return "duet login with the host's password"
	case u.MadeWith != "":
		return "duet login of " + api.OneLine(u.MadeWith)
	case u.HasTOTP:
		return "token, or password and code"
	case u.HasPassword:
		return "token or password"
	}
	return "token"
}

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/duet-ft/duet/hvd/api"
)

// showUsers lists the users.
func showUsers(ctx context.Context, e env) error {
	list, err := e.client.Users(ctx)
	switch {
	case err != nil:
		return err
	case e.json:
		return e.print(list)
	case len(list) == 0:
		_, err := fmt.Fprintln(e.out, "there are no users, only the hosts' own tokens and passwords; add one: duet user add NAME viewer")
		return err
	}
	return table(e.out, func(w io.Writer) {
		// With tokens alone, the table is the one that scripts know.
		columns := 3
		if slices.ContainsFunc(list, func(u api.User) bool { return u.HasPassword || u.MadeWith != "" }) {
			columns++
		}
		line := func(cells ...string) { fmt.Fprintln(w, strings.Join(cells[:columns], "\t")) }
		line("NAME", "ROLE", "ADDED", "LOGS IN BY")
		for _, u := range list {
			line(api.OneLine(u.Name), api.OneLine(u.Role), moment(&u.Added, ""), logsInBy(u))
		}
	})
}

// addUser adds a user to the pair. Only the token goes to standard output, for scripts.
func addUser(ctx context.Context, e env) error {
	h, err := e.client.Host(ctx)
	if err != nil {
		return err
	}
	user, err := e.client.AddUser(ctx, api.User{Name: e.args[0], Role: e.args[1]})
	if err != nil {
		return err
	}
	if e.json {
		err = e.print(user)
	} else {
		err = e.say("%s", user.Token)
	}
	if err != nil {
		return err
	}
	where, err := e.onPeerToo(ctx, sharesUsers(h), user.Pending, func(ctx context.Context) error {
		_, err := e.peer.AddUser(ctx, api.User{Name: user.Name, Role: user.Role, Token: user.Token})
		return err
	})
	if err != nil {
		return fmt.Errorf("user %s is on this host only, so remove it and add it again later. The other host: %w", user.Name, err)
	}
	e.note("user %s is on %s. Its token isn't shown again. To let it log in by name: duet user password %[1]s", user.Name, where)
	return nil
}

func removeUser(ctx context.Context, e env) error {
	where, err := deleteUser(ctx, e, e.args[0])
	if err != nil {
		return err
	}
	return e.say("user %s is removed from %s", e.args[0], where)
}

// deleteUser removes a user from the pair. It is enough if one of the hosts has the user.
func deleteUser(ctx context.Context, e env, name string) (where string, err error) {
	h, err := e.client.Host(ctx)
	if err != nil {
		return "", err
	}
	removed, here := e.client.DeleteUser(ctx, name)
	if here != nil && !isAbsent(here) {
		return "", here
	}
	where, err = e.onPeerToo(ctx, sharesUsers(h) && here == nil, removed.Pending, func(ctx context.Context) error {
		there := e.peer.RemoveUser(ctx, name)
		if there == nil {
			here = nil
		} else if isAbsent(there) {
			return nil
		}
		return there
	})
	if err != nil {
		return "", errors.Join(here, fmt.Errorf("the other host may still have user %s: %w", name, err))
	}
	return where, here
}

// sharesUsers reports whether a host passes changes of users on to its partner. That came with the
// release that tells the partner's fingerprint.
func sharesUsers(h api.Host) bool { return h.PeerFingerprint != "" }

// onPeerToo repeats a change of users on the other host, unless the hosts have seen to that. It
// returns, in words, which hosts have the change.
func (e env) onPeerToo(ctx context.Context, shares bool, pending string, change func(context.Context) error) (string, error) {
	const both = "both hosts"
	switch {
	case shares && pending == "":
		return both, nil
	case e.peer == nil && !shares:
		return "this host; the other host keeps its own users", nil
	case e.peer != nil:
		if e.target.alone {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, silentAfter)
			defer cancel()
		}
		if err := change(ctx); err == nil || !shares || errors.As(err, new(*api.Error)) {
			return both, err
		}
	}
	return "this host for now: " + pending, nil
}

func isAbsent(err error) bool {
	var refusal *api.Error
	return errors.As(err, &refusal) && refusal.Reason == api.ReasonNotFound
}

package main

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/duet-ft/duet/hvd/api"
)

// showUsers lists the host's users.
func showUsers(ctx context.Context, e env) error {
	list, err := e.client.Users(ctx)
	switch {
	case err != nil:
		return err
	case e.json:
		return e.print(list)
	case len(list) == 0:
		_, err := fmt.Fprintln(e.out, "this host has no users, only its own token and password; add one: duet user add NAME viewer")
		return err
	}
	return table(e.out, func(w io.Writer) {
		fmt.Fprintln(w, "NAME\tROLE\tADDED")
		for _, u := range list {
			fmt.Fprintf(w, "%s\t%s\t%s\n", api.OneLine(u.Name), api.OneLine(u.Role), moment(&u.Added, ""))
		}
	})
}

// addUser adds a user to the host, and with the same token to the peer. Only the token goes to standard output, for scripts.
func addUser(ctx context.Context, e env) error {
	user, err := e.client.AddUser(ctx, api.User{Name: e.args[1], Role: e.args[2]})
	if err != nil {
		return err
	}
	if _, err := fmt.Fprintln(e.out, api.OneLine(user.Token)); err != nil {
		return err
	}
	name, where := api.OneLine(user.Name), "this host only; --peer would add it to both"
	if e.peer != nil {
		if _, err := e.peer.AddUser(ctx, user); err != nil {
			return fmt.Errorf("user %s is on this host only, so remove it and add it again later. The other host: %w", name, err)
		}
		where = "both hosts"
	}
	fmt.Fprintf(e.notes, "user %s is on %s. Its token, which is also its password at the page, isn't shown again\n", name, where)
	return nil
}

// removeUser removes a user from the host and the peer. It is enough if one of them has the user.
func removeUser(ctx context.Context, e env) error {
	name := api.OneLine(e.args[1])
	here := e.client.RemoveUser(ctx, e.args[1])
	where := "this host; the other host keeps its own users"
	if e.peer != nil {
		there := e.peer.RemoveUser(ctx, e.args[1])
		if there != nil && !isAbsent(there) {
			return errors.Join(here, fmt.Errorf("the other host may still have user %s: %w", name, there))
		}
		if where = "both hosts"; there == nil && isAbsent(here) {
			here = nil
		}
	}
	if here != nil {
		return here
	}
	_, err := fmt.Fprintf(e.out, "user %s is removed from %s\n", name, where)
	return err
}

func isAbsent(err error) bool {
	var refusal *api.Error
	return errors.As(err, &refusal) && refusal.Reason == api.ReasonNotFound
}

package main

import (
	"context"
	"strings"
)

func lossByAccepting(ctx context.Context, e env) (string, error) {
	s, err := e.client.Status(ctx)
	if err != nil || s.Outdated == nil {
		return "", err
	}
	return s.Outdated.Text + ". If the newer data still exists, bring it back instead. " +
		"Else it is given up, and VMs boot from the older state.", nil
}

func acceptVolume(ctx context.Context, e env) error {
	done, err := e.client.AcceptVolume(ctx)
	switch {
	case err != nil:
		return err
	case e.json:
		return e.print(done)
	case done.Outdated == nil:
		return e.say("the volume lacks nothing, so there is nothing to accept")
	case len(done.Restarts) > 0:
		return e.say("accepted: %s. Restarting: %s", done.Outdated.Text, strings.Join(done.Restarts, ", "))
	}
	return e.say("accepted: %s", done.Outdated.Text)
}

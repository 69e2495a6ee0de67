package main

import (
	"cmp"
	"context"
	"fmt"

	"github.com/duet-ft/duet/hvd/api"
)

func shutDownHost(ctx context.Context, e env) error {
	s, err := e.client.ShutdownHost(ctx, e.host, e.on("force"))
	return e.tellShutdown(s, err)
}

func shutDownPair(ctx context.Context, e env) error {
	s, err := e.client.ShutdownPair(ctx, e.on("force"))
	return e.tellShutdown(s, err)
}

func (e env) tellShutdown(s api.Shutdown, err error) error {
	switch {
	case err != nil:
		return err
	case e.json:
		return e.print(s)
	}
	return e.say("%s", s.Line)
}

func lossByHostShutdown(ctx context.Context, e env) (string, error) {
	h, err := e.client.Host(ctx)
	return fmt.Sprintf("Host %s powers off, and no VM is protected until somebody switches it on again.", cmp.Or(e.host, h.Name)), err
}

func lossByPairShutdown(context.Context, env) (string, error) {
	return "All guests shut down and both hosts power off, until somebody switches them on again.", nil
}

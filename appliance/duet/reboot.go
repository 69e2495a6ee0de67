package main

import (
	"context"

	guest "github.com/duet-ft/duet/hvd/daemon/reboot"
)

func reboot(ctx context.Context, e env) error {
	name := e.args[0]
	known, cancel := context.WithTimeout(ctx, e.timeout)
	defer cancel()
	if _, err := e.client.VM(known, name); err != nil {
		return err
	}
	outcome, err := guest.Host{
		Act: e.have, Await: e.await, Vsock: e.client.Vsock, Timeout: e.timeout,
		NoAgent: func() { e.note("no agent answers in VM %s, so it is shut down and started", name) },
	}.Reboot(ctx, name)
	if err != nil {
		return err
	}
	return e.tell(name, outcome)
}

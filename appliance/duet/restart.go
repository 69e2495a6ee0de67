package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

// restartHost has the host restart, and waits until it does.
func restartHost(ctx context.Context, e env) error {
	h, err := e.client.Host(ctx)
	if err != nil {
		return err
	}
	u, err := e.client.Restart(ctx, e.on("force"))
	if err != nil {
		return err
	}
	look := time.NewTicker(leaveEvery)
	defer look.Stop()
	p := e.watch("host " + h.Name)
	defer p.end()
	for {
		if u.Phase != api.UpdateRestart {
			return fmt.Errorf("host %s runs on: %s", h.Name, u.Last)
		}
		p.say(cmp.Or(u.Waits, "its VMs leave"))
		select {
		case <-look.C:
		case <-ctx.Done():
			return fmt.Errorf("%w; host %s restarts all the same, once its VMs have left it", ctx.Err(), h.Name)
		}
		ask, cancel := context.WithTimeout(ctx, hostLimit)
		next, err := e.client.Update(ask)
		cancel()
		no := (*api.Error)(nil)
		switch {
		case err == nil:
			u = next
		case ctx.Err() == nil && !errors.As(err, &no): // it has no time to say so
			p.end()
			_, err := fmt.Fprintf(e.out, "host %s restarts; duet status shows when it is back\n", h.Name)
			return err
		}
	}
}

package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/duet-ft/duet/appliance/agent/wire"
	"github.com/duet-ft/duet/hvd/api"
)

// offLimit is how long a guest may take to shut down for a reboot, unless --timeout gives more.
const offLimit = 10 * time.Minute

// reboot has a guest's agent reboot it. A guest without one is shut down and started.
func reboot(ctx context.Context, e env) error {
	ctx, cancel := context.WithTimeout(ctx, max(e.timeout, offLimit))
	defer cancel()
	name := e.args[0]
	if _, err := e.client.VM(ctx, name); err != nil {
		return err
	}
	now, err := e.await(ctx, name, func(api.VMStatus) bool { return true })
	if err != nil {
		return err
	}
	if now.RunsOn == "" {
		return fmt.Errorf("VM %s doesn't run: it %s", name, api.Sentence(now.Line, now.Since, time.Now()))
	}
	limited, cancel := context.WithTimeout(ctx, e.timeout)
	defer cancel()
	conn, err := e.client.Vsock(limited, name, wire.Port)
	if refused := (*api.Error)(nil); errors.As(err, &refused) && refused.Status/100 == 5 {
		e.note("no agent answers in VM %s, so it is shut down and started", name)
		return powerCycle(ctx, e, name)
	}
	if err != nil {
		return err
	}
	if err := callAgent(limited, conn, wire.Shutdown, wire.ShutdownArguments{Mode: wire.Reboot}, nil); err != nil {
		return err
	}
	return e.tell(name, "reboots")
}

func powerCycle(ctx context.Context, e env, name string) error {
	if _, err := e.have(ctx, name, "shutdown"); err != nil {
		return err
	}
	now, err := e.await(ctx, name, func(v api.VMStatus) bool {
		return v.Is == api.IsOff || v.Is == api.IsDeaf || v.Is == "" && v.RunsOn == "" // an older host tells no condition
	})
	if err == nil && now.Is == api.IsDeaf {
		err = errors.New("it " + now.Line)
	}
	if err != nil {
		return fmt.Errorf("VM %s was told to shut down, and isn't started again: %w; duet vm start %[1]s does that", name, err)
	}
	return act("start", "starts")(ctx, e)
}

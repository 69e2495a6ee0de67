// Package reboot reboots a guest cleanly. A host does that as a job. The CLI does it through the
// API, in steps that hosts of all releases have.
package reboot

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/internal/guestagent"
)

// offLimit is how long a guest may take to shut down, unless Host.Timeout gives more.
const offLimit = 10 * time.Minute

// Host is what a reboot needs of either host of a pair.
type Host struct {
	Act     func(_ context.Context, vm, action string) (api.Outcome, error)
	Await   func(_ context.Context, vm string, wanted func(api.VMStatus) bool) (api.VMStatus, error)
	Vsock   func(_ context.Context, vm string, port uint32) (net.Conn, error)
	NoAgent func()        // called before the guest is shut down instead
	Timeout time.Duration // for the agent
}

// Reboot has a guest's agent reboot it. A guest without one is shut down and started. The outcome
// is the rest of a sentence that begins with the VM.
func (h Host) Reboot(ctx context.Context, vm string) (outcome string, err error) {
	ctx, cancel := context.WithTimeout(ctx, max(h.Timeout, offLimit))
	defer cancel()
	now, err := h.Await(ctx, vm, func(api.VMStatus) bool { return true })
	if err != nil {
		return "", err
	}
	if now.RunsOn == "" {
		return "", fmt.Errorf("VM %s doesn't run: it %s", vm, api.Sentence(now.Line, now.Since, time.Now()))
	}
	limited, cancel := context.WithTimeout(ctx, h.Timeout)
	defer cancel()
	conn, err := h.Vsock(limited, vm, guestagent.DuetPort)
	if refused, ok := errors.AsType[*api.Error](err); ok && refused.Status/100 == 5 {
		h.NoAgent()
		return h.powerCycle(ctx, vm)
	}
	if err != nil {
		return "", err
	}
	defer conn.Close()
	if err := guestagent.Reboot(ctx, conn, h.Timeout); err != nil {
		return "", fmt.Errorf("the guest agent of VM %s: %w", vm, err)
	}
	return "reboots", nil
}

// Restart shuts a guest down unless it is off, and starts it. The outcome is as for Reboot.
func (h Host) Restart(ctx context.Context, vm string) (outcome string, err error) {
	ctx, cancel := context.WithTimeout(ctx, offLimit)
	defer cancel()
	now, err := h.Await(ctx, vm, func(api.VMStatus) bool { return true })
	if err != nil {
		return "", err
	}
	if now.RunsOn != "" {
		return h.powerCycle(ctx, vm)
	}
	o, err := h.Act(ctx, vm, "start")
	return o.Line, err
}

func (h Host) powerCycle(ctx context.Context, vm string) (string, error) {
	if _, err := h.Act(ctx, vm, "shutdown"); err != nil {
		return "", err
	}
	now, err := h.Await(ctx, vm, func(v api.VMStatus) bool {
		return v.Is == api.IsOff || v.Is == api.IsCrashed || v.Is == api.IsDeaf || v.Is == "" && v.RunsOn == "" // an older host tells no condition
	})
	if err == nil && now.Is == api.IsDeaf {
		err = errors.New("it " + now.Line)
	}
	if err != nil {
		return "", fmt.Errorf("VM %s was told to shut down, and isn't started again: %w; duet vm start %[1]s does that", vm, err)
	}
	o, err := h.Act(ctx, vm, "start")
	return cmp.Or(o.Line, "starts"), err
}

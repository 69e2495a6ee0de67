package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/duet-ft/duet/hvd/api"
)

// nextStart is the flag that makes a change pending.
const nextStart = "next-start"

func pendingCommands() []command {
	return []command{
		{
			name: "vm apply", args: "VM", short: "Shut a guest down, apply its pending changes and start it",
			long: "Pending changes are those made with --next-start, and duet vm show lists them. A VM that has none is left as it is. " +
				"A failover, a switchover, a guest's own reboot and a restart after a crash or power cut never apply them.",
			example: "duet vm apply db", flags: noWaitFlag, loss: lossByApplying, json: true, endless: true, run: applyPending,
		},
		{
			name: "vm withdraw", args: "VM [FIELD...]", short: "Withdraw a VM's pending changes",
			long:    "FIELD is as duet vm show lists it, such as memory or disks.data. Without one, all are withdrawn.",
			example: "duet vm withdraw db memory", run: withdraw,
		},
	}
}

func pendingOf(v api.VM) []api.PendingChange {
	if v.Pending == nil {
		return nil
	}
	return *v.Pending
}

// noteChanges lists the pending changes of the VM that a command has changed, if it has any.
func (e env) noteChanges(ctx context.Context) {
	v, _ := e.client.VM(ctx, e.args[0]) // The change has succeeded in any case.
	if list := pendingOf(v); len(list) > 0 {
		e.note("pending until duet vm apply %s, or its next duet vm start: %s", v.Name, api.OneLine(api.PendingText(list)))
	}
}

// withoutPending explains the error of a host that has the VM, but no route for pending changes.
func (e env) withoutPending(ctx context.Context, err error) error {
	if !refusedWith(err, http.StatusNotFound) {
		return err
	}
	_, plain := e.client.Definition(ctx, e.args[0])
	if _, next := e.client.NextDefinition(ctx, e.args[0]); plain == nil && refusedWith(next, http.StatusNotFound) {
		return errors.New("the host's release has no pending changes: update it, or change the VM while it is stopped")
	}
	return err
}

// nowOrPending chooses a command by --next-start, and names that flag if the VM is running.
func nowOrPending(now, pending func(context.Context, env) error) func(context.Context, env) error {
	return func(ctx context.Context, e env) error {
		if e.on(nextStart) {
			return e.withoutPending(ctx, pending(ctx, e))
		}
		err := now(ctx, e)
		if refused, ok := errors.AsType[*api.Error](err); ok && refused.Reason == api.ReasonNotStopped {
			return fmt.Errorf("%w, or add --%s", err, nextStart)
		}
		return err
	}
}

func stageDisk(ctx context.Context, e env) error {
	n, err := parseSize(e.args[2])
	if err != nil {
		return err
	}
	disk := api.NewDisk{SizeBytes: n, Bus: strings.TrimSpace(e.text("bus"))}
	j, err := bounded(ctx, e.timeout, func(ctx context.Context) (api.Job, error) { return e.client.StageDisk(ctx, e.args[0], e.args[1], disk) })
	if err == nil {
		j, err = e.followJob(ctx, j)
	}
	if err != nil {
		return err
	}
	return e.tellJob(j)
}

func stageDeletion(ctx context.Context, e env) error {
	if err := e.client.StageDeletion(ctx, e.args[0], e.args[1]); err != nil {
		return err
	}
	defer e.noteChanges(ctx)
	return e.tell(e.args[0], "won't have disk "+e.args[1]+" after its next start")
}

func withdraw(ctx context.Context, e env) error {
	if err := e.client.Withdraw(ctx, e.args[0], e.args[1:]...); err != nil {
		return e.withoutPending(ctx, err)
	}
	defer e.noteChanges(ctx)
	if len(e.args) > 1 {
		return e.tell(e.args[0], "has no pending change of "+listed(e.args[1:])+" now")
	}
	return e.tell(e.args[0], "has no pending changes now")
}

func applyPending(ctx context.Context, e env) error {
	err := e.runJob(ctx, func(ctx context.Context) (api.Job, error) { return e.client.ApplyPending(ctx, e.args[0]) })
	return e.withoutPending(ctx, err)
}

func lossByApplying(ctx context.Context, e env) (string, error) {
	v, err := e.client.VM(ctx, e.args[0])
	if err != nil || v.Pending == nil {
		return "", err
	}
	return fmt.Sprintf("VM %s is shut down if it runs, and started with these changes: %s.", v.Name, api.PendingText(pendingOf(v))), nil
}

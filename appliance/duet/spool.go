package main

import (
	"context"
	"errors"

	"github.com/duet-ft/duet/hvd/api"
)

const spoolHelp = "While a backup waits for its destination, it keeps what the guest overwrites in the spool. " +
	"At worst that is the size of the VM's disks. The space is written once, so that a thin pool really gives it: " +
	"check first that the pool has it. New and growing disks can still take it. 0 removes the spool."

func spoolCommand() command {
	return command{
		name: "volume spool", args: "SIZE", short: "Plan the space that backups of busy VMs need on the volume",
		long: spoolHelp, example: "duet volume spool 100G",
		flags: noWaitFlag, json: true, asks: true, endless: true, run: planSpool,
	}
}

func planSpool(ctx context.Context, e env) (err error) {
	var plan api.SpoolPlan
	if e.args[0] != "0" {
		if plan.Bytes, err = parseSize(e.args[0]); err != nil {
			return err
		}
	}
	start := func(ctx context.Context) (api.Job, error) { return e.client.PlanSpool(ctx, plan) }
	err = e.runJob(ctx, start)
	refused, ok := errors.AsType[*api.Error](err)
	if !ok || refused.Reason != api.ReasonPoolUnchecked {
		return err
	}
	if err := e.consent(ctx, refused.Line, "Is there that much room?", "confirms that there is room"); err != nil {
		return err
	}
	plan.PoolHasRoom = true
	return e.runJob(ctx, start)
}

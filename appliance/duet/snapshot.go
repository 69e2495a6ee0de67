package main

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/spf13/pflag"
)

func snapshotCommands() []command {
	return []command{
		{
			name: "vm snapshot", args: "VM [NAME]", short: "Take a snapshot: copy a VM onto the volume",
			long: "The VM may be running. The snapshot needs as much room as the VM's disks. Without NAME it is named by date and time. " +
				"For a VM that is named list or delete, write duet vm snapshot --vm list [NAME].",
			example: "duet vm snapshot db before-upgrade",
			flags: func(f *pflag.FlagSet) {
				f.String("vm", "", "the `VM`, in the place of the first argument")
				skipUnreadableFlag(f)
				noWaitFlag(f)
			},
			json: true, endless: true, jobs: true, vmByFlag: true, run: takeSnapshot,
		},
		{
			name: "vm snapshot list", args: "VM", short: "List a VM's snapshots",
			example: "duet vm snapshot list db", json: true, jobs: true, run: listSnapshots,
		},
		{
			name: "vm snapshot delete", args: "VM SNAPSHOT", short: "Delete a snapshot", example: "duet vm snapshot delete db before-upgrade",
			loss: lossBySnapshot("Snapshot %[2]s of VM %[1]s, taken at %[3]s, will be deleted."), jobs: true, run: deleteSnapshot,
		},
		{
			name: "vm rollback", args: "VM SNAPSHOT", short: "Revert a stopped VM to a snapshot",
			long:    "The snapshot is kept, and so is a disk that was added after it. If the rollback fails, the VM stays as it was.",
			example: "duet vm rollback db before-upgrade", flags: noWaitFlag, json: true, endless: true,
			loss: lossByRollback, jobs: true, run: rollBack,
		},
		{
			name: "vm clone", args: "VM NEW-NAME", short: "Clone a running or stopped VM",
			long: "The clone is off, and has a UUID and MAC addresses of its own. A static address inside the guest stays the same, " +
				"so at a terminal its network cards are disconnected.",
			example: "duet vm clone db db-test",
			flags: func(f *pflag.FlagSet) {
				f.String("snapshot", "", "clone the snapshot with this `NAME`")
				memoryFlag(f)
				linkFlags(f)
				skipUnreadableFlag(f)
				noWaitFlag(f)
			},
			json: true, endless: true, jobs: true, loss: previewClone, run: cloneVM,
		},
	}
}

func takeSnapshot(ctx context.Context, e env) error {
	if verb := e.arg(1); verb == "list" || verb == "delete" { // a slip must not copy terabytes
		return e.misuse("%s comes before the VM, as in duet vm snapshot %[1]s %.40s", verb, e.args[0])
	}
	return e.runJob(ctx, func(ctx context.Context) (api.Job, error) {
		return e.client.TakeSnapshot(ctx, e.args[0], api.SnapshotRequest{Name: e.arg(1), SkipUnreadable: e.on("skip-unreadable")})
	})
}

func listSnapshots(ctx context.Context, e env) error {
	list, err := e.client.Snapshots(ctx, e.args[0])
	switch {
	case err != nil:
		return err
	case e.json:
		return e.print(list)
	case len(list) == 0:
		return e.say("VM %s has no snapshots", e.args[0])
	}
	return table(e.out, func(w io.Writer) {
		fmt.Fprintln(w, "SNAPSHOT\tTAKEN\tDISKS\tSTATE")
		for _, s := range list {
			cells(w, s.Name, moment(&s.Time, ""), bytesText(s.DiskBytes), consistencyText(s.Consistency, s.Note)+s.Lacks())
		}
	})
}

// consistencyText says in which state a backup or a snapshot has the guest's file systems.
func consistencyText(consistency, note string) string {
	switch consistency {
	case stream.Frozen:
		return "file systems frozen"
	case stream.Stopped:
		return "the VM was off"
	}
	return because("as after a power cut", note)
}

// lossBySnapshot is for a command that names a VM and its snapshot. format takes these, and the
// snapshot's time.
func lossBySnapshot(format string) func(context.Context, env) (string, error) {
	return func(ctx context.Context, e env) (string, error) {
		list, err := e.client.Snapshots(ctx, e.args[0])
		if err != nil {
			return "", err
		}
		for _, s := range list {
			if strings.EqualFold(s.Name, strings.TrimSpace(e.args[1])) { // as the host compares them
				return fmt.Sprintf(format, e.args[0], s.Name, moment(&s.Time, "")), nil
			}
		}
		return "", fmt.Errorf("VM %s has no snapshot %.40q; duet vm snapshot list %[1]s shows them", e.args[0], e.args[1])
	}
}

func lossByRollback(ctx context.Context, e env) (string, error) {
	text, err := lossBySnapshot("VM %s returns to snapshot %s, and loses all that was written since %s.")(ctx, e)
	if err == nil {
		_, err = e.preview(ctx, api.PreviewRequest{Kind: api.JobRollback, VM: e.args[0], Snapshot: e.args[1]})
	}
	return text, err
}

func previewClone(ctx context.Context, e env) (string, error) {
	return e.preview(ctx, api.PreviewRequest{Kind: api.JobClone, VM: e.args[0], Name: e.args[1], Snapshot: e.text("snapshot")})
}

func deleteSnapshot(ctx context.Context, e env) error {
	if err := e.client.DeleteSnapshot(ctx, e.args[0], e.args[1]); err != nil {
		return err
	}
	return e.say("snapshot %s of VM %s is deleted", e.args[1], e.args[0])
}

func rollBack(ctx context.Context, e env) error {
	return e.runJob(ctx, func(ctx context.Context) (api.Job, error) { return e.client.RollBack(ctx, e.args[0], e.args[1]) })
}

func cloneVM(ctx context.Context, e env) error {
	memory, err := e.memory()
	if err != nil {
		return err
	}
	disconnected, err := e.disconnects(ctx, previewClone)
	if err != nil {
		return err
	}
	return e.runJob(ctx, func(ctx context.Context) (api.Job, error) {
		return e.client.CloneVM(ctx, e.args[0], api.CloneRequest{
			Name: e.args[1], Snapshot: e.text("snapshot"), MemoryMiB: memory, SkipUnreadable: e.on("skip-unreadable"),
			Disconnected: disconnected,
		})
	})
}

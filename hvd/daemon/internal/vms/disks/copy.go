package disks

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/duet-ft/duet/hvd/daemon/define"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
	"github.com/duet-ft/duet/hvd/daemon/internal/storage"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/jobs"
	"github.com/duet-ft/duet/hvd/volume"
)

// copyJob is a snapshot, a clone, a rollback or a restore: it copies a source into a draft.
type copyJob struct {
	*Snapshots
	kind, vm string
	goal     volume.Copy
	memory   int // of the copy, in MiB; 0 keeps the original's
	// disconnect disconnects the copy's network cards.
	disconnect bool
	// open is called only after the draft is zeroed, since a running VM's stream can't wait.
	open func(context.Context, api.StreamRequest) (stream.Source, error)
	read api.StreamRequest

	header  stream.Header // of the source
	ordered bool          // the source's definition has a start order
}

func hasReason(err error, reason api.Reason) bool {
	e, ok := errors.AsType[*api.Error](err)
	return ok && e.Reason == reason
}

// stopped fails if a host may be running a VM.
func stopped(ctx context.Context, v *volume.Volume, def volume.Definition) error {
	b, err := define.Block(ctx, v, def)
	if err == nil && b.Kind != pair.Free && !define.Held(b) {
		err = fmt.Errorf("VM %s %w", def.Name, define.ErrNotStopped)
	}
	return storage.Refusal(err)
}

// check returns the errors that can be foreseen before the job starts.
func (c *copyJob) check(ctx context.Context) error {
	if c.goal.Replaces != "" {
		if err := c.CanRestore(ctx, c.vm, true); err != nil {
			return err
		}
	}
	if err := c.Disks.canReserve(ctx, c.Disks.newDraft(c.kind, c.vm), &c.goal); err != nil {
		return err
	}
	return c.admit()
}

func (c *copyJob) admit() error {
	switch {
	case c.goal.Snapshot != nil && c.read.SkipUnreadable && !c.KeepsGaps():
		return api.Refusef(http.StatusConflict, api.ReasonOlderPartner,
			"VM %s: the other host's release can't read a snapshot with gaps, or an update is still on trial: update that host first, or make a clone", c.vm)
	case c.goal.Snapshot != nil:
		return nil
	}
	err := c.Admit(c.goal.Definition)
	if hasReason(err, api.ReasonNoMemory) && c.kind != api.JobRollback {
		return api.Refusef(http.StatusBadRequest, api.ReasonNoMemory, "%v; give the copy less, as by --memory 2G", err)
	}
	return err
}

func (c *copyJob) run(ctx context.Context, progress func(done, total int64)) (_ string, err error) {
	if c.goal.Replaces == "" {
		err = c.build(ctx, nil, progress)
	} else { // the VM is held, so that nobody starts it on the disks that are about to go
		err = c.Disks.run(ctx, jobs.Spec{VM: c.vm, Lock: status.Replacing}, func(ctx context.Context, h held) error {
			return c.build(ctx, h.vol, h.job.Progress)
		})
	}
	if err != nil {
		return "", storage.Refusal(err)
	}
	if c.goal.Snapshot == nil {
		c.Disks.cfg.Publish(ctx, c.goal.Definition.Name)
	}
	return c.outcome(), nil
}

// build makes the copy. If it replaces a VM, held is the volume as guarded by that VM's hold.
func (c *copyJob) build(ctx context.Context, held *volume.Volume, progress func(done, total int64)) error {
	draft := c.Disks.newDraft(c.kind, c.vm)
	return c.Disks.build(ctx, draft, &c.goal, progress, func(ctx context.Context, v *volume.Volume, b volume.Blocks, d volume.Draft) error {
		if err := c.fill(ctx, b, d, progress); err != nil {
			return err
		}
		if err := c.admit(); err != nil { // again, as hours may have passed
			return err
		}
		c.goal.Arbiter = define.FirstBlock(ctx, v)
		if held != nil {
			v = held
		}
		return v.Commit(ctx, d, &c.goal)
	})
}

func (c *copyJob) fill(ctx context.Context, b volume.Blocks, d volume.Draft, progress func(done, total int64)) error {
	from, err := c.open(ctx, c.read)
	if err != nil {
		return err
	}
	defer from.Close()
	c.header = *from.Header()
	if err := c.header.SetMemory(c.memory); err != nil {
		return err
	}
	def, _, err := definitionOf(&c.header, c.goal.Definition.Name)
	if err != nil {
		return err
	}
	if def.UUID != c.goal.Definition.UUID { // another VM has taken its name
		return fmt.Errorf("VM %s %w", c.vm, volume.ErrChanged)
	}
	if c.disconnect {
		def = def.WithLinks(false)
	}
	c.goal.Definition, c.ordered = def, def.Start != nil
	err = d.Fill(ctx, b, stream.Counted(from, progress))
	// The source may have changed these while it was read.
	end := from.Header()
	c.header.Consistency, c.header.Note, c.header.Gaps = end.Consistency, end.Note, end.Gaps
	if x := c.goal.Snapshot; x != nil {
		x.Time, x.Consistency, x.Note, x.Gaps = c.header.Time, end.Consistency, end.Note, end.Gaps
	}
	return err
}

// outcome returns a one-line summary of a finished job.
func (c *copyJob) outcome() (text string) {
	def, moment := c.goal.Definition, c.header.Time.UTC().Format(time.DateTime)+" UTC"
	switch {
	case c.goal.Snapshot != nil:
		text = fmt.Sprintf("snapshot %s has %d MiB", c.goal.Snapshot.Name, diskBytes(def)>>20)
	case c.goal.Clone:
		text = fmt.Sprintf("VM %s is a stopped copy of %s as of %s, with its own UUID and MAC addresses", def.Name, c.vm, moment)
	case c.goal.Replaces == "" && def.UUID != c.header.UUID:
		text = fmt.Sprintf("VM %s is stopped, and as %s was at %s; it has its own UUID and MAC addresses where those were taken", def.Name, c.header.VM, moment)
	default:
		text = fmt.Sprintf("VM %s is stopped, and as it was at %s", def.Name, moment)
	}
	if c.goal.DropsPending {
		text += "; its pending changes were dropped"
	}
	if c.ordered && def.Start == nil {
		text += "; its start order was dropped, as it would wait for itself"
	}
	for _, disk := range c.goal.Lacking {
		if slices.Contains(c.goal.Kept, disk) {
			text += fmt.Sprintf("; disk %s was left out of the backup, and keeps its present content", disk)
		} else {
			text += fmt.Sprintf("; disk %s was left out of the backup, and is EMPTY", disk)
		}
	}
	for _, disk := range c.goal.Added {
		text += fmt.Sprintf("; disk %s isn't in the saved state, and is kept as it is", disk)
	}
	if c.goal.Snapshot == nil && def.LinksDown() == def.WithLinks(false).LinksDown() {
		text += "; its network cards are disconnected"
	}
	if len(c.header.Gaps) > 0 {
		text += "; " + stream.GapsText(c.header.Gaps)
	}
	switch {
	case c.header.Consistency != stream.Crash:
		return text
	case c.header.Note == "":
		return text + "; the disks are as after a power cut"
	}
	return text + "; the disks are as after a power cut: " + c.header.Note
}

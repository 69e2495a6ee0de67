package daemon

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/define"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/jobs"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/volume"
)

// callBar sets the partner's bar for a move to a volume, or lifts it for nil.
const callBar = "bar for a move"

var errMoving = api.Refusef(http.StatusConflict, api.ReasonBusy, "the volume is being moved: see duet job list")

// bar keeps VMs, jobs and changes off the volume during a move. It ends with the hosts' session, so
// a dead host leaves none behind. The move then fails.
type bar struct {
	session *time.Time // link.State.Since
	own     bool       // this host moves
}

// barred is errMoving while there is a bar, or nil.
func (d *core) barred() *api.Error {
	b, s := d.bar.Load(), d.link.State()
	if b != nil && (d.link.Partner() == "" || s.Up() && s.Since == b.session) {
		return errMoving
	}
	return nil
}

// unbarred fails while nothing may be changed on the volume: it is being moved, or it is outdated.
func (d *core) unbarred() error {
	if why := cmp.Or(d.barred(), d.ledger.Refusal()); why != nil {
		return why
	}
	return nil
}

// setBar ends the VMs' processes on this host. It fails if a job runs, or this host moves.
func (m *mover) setBar(ctx context.Context, own bool) error {
	old := m.bar.Load()
	if old != nil && (old.own || own && m.barred() != nil) || !m.bar.CompareAndSwap(old, &bar{m.link.State().Since, own}) {
		return errMoving
	}
	err := m.volume.Changed(ctx)
	if running := m.jobs.Running(func(jobs.Spec) bool { return true }); len(running) > 0 {
		err = conflictf(api.ReasonDisksBusy, "host %s runs a job: wait for its end, see duet job list", m.name)
	} else if why := m.ledger.Refusal(); why != nil {
		err = why
	} else if m.onTrial() || m.restarting() {
		err = conflictf(api.ReasonBusy, "host %s has a change of its settings that isn't confirmed", m.name)
	}
	if err != nil {
		m.liftBar(own)
	}
	return err
}

func (m *mover) liftBar(own bool) {
	if b := m.bar.Load(); b != nil && b.own == own && m.bar.CompareAndSwap(b, nil) {
		m.volume.Wake()
	}
}

func (m *mover) barForPartner(ctx context.Context, to *hostcfg.Volume) (none struct{}, err error) {
	if to == nil {
		m.liftBar(false)
		return none, nil
	}
	ctx, cancel := context.WithTimeout(ctx, probeLimit)
	defer cancel()
	if err := m.visit(ctx, to, m.name, func(volume.Blocks) error { return nil }); err != nil {
		return none, conflictf(api.ReasonInvalid, "host %s can't log in to %s: %v", m.name, shown(to), err)
	}
	return none, m.setBar(ctx, false)
}

// barBoth sets the bar on both hosts, if all VMs are stopped and the partner reaches the destination.
func (m *mover) barBoth(ctx context.Context, from *volume.Volume, to *hostcfg.Volume) error {
	err := allStopped(ctx, from) // first, as a bar would end those that run
	if err == nil {
		err = m.setBar(ctx, true)
	}
	if err != nil {
		return err
	}
	if m.link.Partner() != "" {
		_, err = link.Call[struct{}](ctx, m.link, callBar, to)
	}
	if err == nil {
		err = m.stillBarred(ctx, from)
	}
	if err != nil {
		m.unbarBoth()
	}
	return err
}

func (m *mover) unbarBoth() {
	ctx, cancel := context.WithTimeout(context.Background(), probeLimit)
	defer cancel()
	_, _ = link.Call[struct{}](ctx, m.link, callBar, (*hostcfg.Volume)(nil)) // without a session it has no bar
	m.liftBar(true)
}

// stillBarred is volume.Move.Idle.
func (m *mover) stillBarred(ctx context.Context, v *volume.Volume) error {
	if m.barred() == nil {
		return conflictf(api.ReasonPartnerDown, "the hosts have lost contact, so the volume stays where it is: repeat the move")
	}
	return allStopped(ctx, v)
}

// allStopped asks the volume, which knows of both hosts.
func allStopped(ctx context.Context, v *volume.Volume) error {
	vms, err := v.Definitions(ctx)
	for _, def := range vms {
		switch block, err := define.Block(ctx, v, def); {
		case err != nil:
			return err
		case define.Held(block):
			return conflictf(api.ReasonDisksBusy, "a job is changing the disks of VM %s: wait for its end", def.Name)
		case block.Kind != pair.Free:
			return conflictf(api.ReasonNotStopped, "VM %s isn't off: shut all VMs down first", def.Name)
		}
	}
	return err
}

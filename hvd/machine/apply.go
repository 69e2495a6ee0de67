package machine

import (
	"encoding/json"
	"fmt"

	"github.com/duet-ft/duet/hvd/boot"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/internal/offload"
	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/virtio"
	"github.com/duet-ft/duet/hvd/virtio/blk"
)

// Apply applies an input at the current position.
func (m *Machine) Apply(e event.Entry) error {
	if e.Kind != event.Digest {
		m.digest = nil
	}
	switch e.Kind {
	case event.Time:
		// Timers fire at Deadline entries only, one by one.
		m.anchor(e.Now)
		m.follow()
		m.Board.Look(virtio.AtTime)
		m.sweep()
	case event.Jump:
		m.anchor(e.Now)
		m.Board.Advance(e.Now)
		m.Board.Look(virtio.AtTick)
		m.sweep()
	case event.Deadline:
		if err := m.fire(); err != nil {
			return err
		}
	case event.Frame:
		m.Board.NetReceive(e.Data)
	case event.Offloaded:
		m.Board.NetReceiveOffloaded(offload.OfWord(e.ID), e.Data)
	case event.DiskDone:
		if err := m.Board.DiskDone(e.Disk, e.ID, e.Status, e.Data); err != nil {
			return m.diverged("disk", err.Error())
		}
	case event.Answers:
		if err := m.Board.AnswerDisks(blk.Answers(min(e.ID, 255))); err != nil {
			return m.diverged("disk", err.Error())
		}
	case event.Written: // for who keeps what isn't
	case event.Vsock:
		m.Board.VsockReceive(e.Data)
	case event.VsockReset:
		m.Board.VsockReset()
	case event.Console:
		m.Board.ConsoleInput(e.Data)
	case event.Power:
		m.Board.PowerButton()
	case event.Announce:
		m.Board.Announce()
	case event.Key:
		m.Board.Key(e.Key())
	case event.Pointer:
		m.Board.Point(e.Pointer())
	case event.Patch:
		if err := m.Board.PatchKernel(e.Data); err != nil {
			return m.diverged("kernel", err.Error())
		}
	case event.Resync:
		return m.resync(e.Data)
	case event.Point:
		return m.seek(e)
	case event.Traps:
		return m.setTraps(e.Set, e.Every)
	case event.Digest:
		return m.compareDigest(e.Data)
	case event.Promise:
		m.promised = true
	case event.Behind:
		m.behind = true
	default:
		return fmt.Errorf("%v can't be applied", e.Kind)
	}
	effects := m.Board.TakeEffects()
	m.foldEffects(effects)
	m.effects = append(m.effects, effects...)
	return nil
}

// anchor sets the guest's clock, which never goes back.
func (m *Machine) anchor(now uint64) {
	c := m.page.Counters()
	c.Base, c.Reads = max(now, c.Derived()), 0
	if m.fresh != 0 {
		c.Fresh = kvm.HostTSC() + m.fresh
	}
}

// fire moves the clock to the next timer, which interrupts.
func (m *Machine) fire() error {
	d, armed := m.Board.Deadline()
	if !armed {
		return m.diverged("timer", "a timer is due, but none is set")
	}
	m.anchor(d)
	m.Board.Advance(d)
	m.Board.Look(virtio.AtTick)
	m.sweep()
	return m.tick()
}

// KernelPatch is the input that is due when the board says that the guest's kernel is new. Only the live copy makes it.
func (m *Machine) KernelPatch() (event.Entry, error) {
	cr3, err := m.PageTable()
	if err != nil {
		return event.Entry{}, err
	}
	text, err := json.Marshal(boot.PatchRunning(m.Memory, cr3, m.RIP()))
	return event.Entry{Kind: event.Patch, Data: text}, err
}

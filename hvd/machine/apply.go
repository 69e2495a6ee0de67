package machine

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/boot"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/internal/offload"
	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/virtio"
	"github.com/duet-ft/duet/hvd/virtio/blk"
	"github.com/duet-ft/duet/hvd/virtio/cd"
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
		if err := Deliver(m.Board, e); errors.Is(err, errNoInput) {
			return err
		} else if err != nil {
			return m.diverged("disk", err.Error())
		}
	}
	effects := m.Board.TakeEffects()
	m.foldEffects(effects)
	m.effects = append(m.effects, effects...)
	return nil
}

var errNoInput = errors.New("can't be applied")

// Deliver gives a board an input that is for one of its devices.
func Deliver(b *board.Board, e event.Entry) error {
	switch e.Kind {
	case event.Frame:
		b.NetReceive(e.Data)
	case event.Offloaded:
		b.NetReceiveOffloaded(offload.OfWord(e.ID), e.Data)
	case event.DiskDone:
		return b.DiskDone(e.Disk, e.ID, e.Status, e.Data)
	case event.Answers:
		return b.AnswerDisks(blk.Answers(min(e.ID, 255)))
	case event.Resize:
		return b.GrowDisk(e.Disk, e.ID)
	case event.Disc:
		return b.InsertCD(e.Disk, cd.DiscOf(e.ID))
	case event.Written: // for who keeps what isn't
	case event.Vsock:
		b.VsockReceive(e.Data)
	case event.VsockReset:
		b.VsockReset()
	case event.Agent:
		b.AgentReceive(e.Agent())
	case event.Console:
		b.ConsoleInput(e.Data)
	case event.Power:
		b.PowerButton()
	case event.Announce:
		b.Announce()
	case event.Links:
		b.SetLinks(board.CardSet(e.ID))
	case event.Key:
		b.Key(e.Key())
	case event.Pointer:
		b.Point(e.Pointer())
	default:
		return fmt.Errorf("%v %w", e.Kind, errNoInput)
	}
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

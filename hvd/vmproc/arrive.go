package vmproc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/api/console"
	"github.com/duet-ft/duet/hvd/boot"
	"github.com/duet-ft/duet/hvd/driver"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/internal/cbt"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/transfer"
	"github.com/duet-ft/duet/hvd/vcpu"
)

// arrival is a machine whose state arrives; driver.Arrival.
type arrival struct {
	g       *guest
	telling sync.WaitGroup // reads the guest's memory
}

// errUnknownGrowth is no driver.Unfit, which would last as long as this process: one look ends it.
var errUnknownGrowth = errors.New("the guest has booted with a disk whose growth isn't known here yet")

// Receive implements driver.Host. This process may have read an older definition than that of the
// other host's guest, so it looks again, also if it refuses the transfer. While the guest runs, its
// disks can only grow.
func (p guests) Receive(b wire.SeedBegin, from driver.Stream) (driver.Arrival, error) {
	current := func(ctx context.Context) error {
		outdated, err := p.renew(ctx, pair.Standby, pair.Receiving, pair.Secondary)
		if outdated {
			return driver.ErrOutdated
		}
		return err
	}
	a, err := p.receive(b, from, current)
	if err != nil && p.renewing.TryLock() { // the other host may retry faster than a slow volume answers
		go func() {
			defer p.renewing.Unlock()
			_ = current(p.life) // the daemon asks for a look, too
		}()
	}
	return a, err
}

// receive makes the machine, and tells the hashes of all pages that are here, before the first page
// is sent. It does so only if current returns nil, so no outdated process ever gets a copy.
func (p *Process) receive(b wire.SeedBegin, from driver.Stream, current func(context.Context) error) (driver.Arrival, error) {
	for i, d := range withDrive(p, p.drive(hardwareOf(b).pvpanic), p.disks, nil) {
		if d != nil && i < len(b.Sectors) && b.Sectors[i] > d.Sectors() {
			return nil, errUnknownGrowth
		}
	}
	if line := p.unfit(b); line != "" {
		return nil, p.refuseState(line)
	}
	if len(b.Processors) == 0 {
		p.tellMicrocode(b.Host)
	}
	old := p.spare.take(b.Memory)
	g, err := p.newGuest(old, hardwareOf(b), p.def)
	if errors.Is(err, vcpu.ErrLacks) {
		return nil, p.refuseState(fmt.Sprintf("host %s can't protect the VM: %v", p.host.Name, err))
	}
	if err == nil {
		if err = g.machine().Track(); err != nil {
			g.Halt()
		}
	}
	if err != nil {
		if err = fmt.Errorf("the VM's copy can't be received: %w", err); p.news.first(err.Error()) { // the other host tries again
			p.trouble(err)
		}
		return nil, err
	}
	g.adoptSizes(b)
	a, looked := &arrival{g: g}, make(chan error, 1)
	go func() { looked <- current(g.ctx) }()
	a.telling.Go(func() {
		var err error
		select {
		case err = <-looked:
		case <-g.ctx.Done(): // it was dropped
			return
		}
		if err == nil {
			err = errors.Join(g.tellAbilities(from), tellHave(from, g.memory(), b.Salt, old != nil))
		}
		if err != nil {
			from.Abort(err)
		}
	})
	return a, nil
}

// refuseState says why this host refuses a state transfer, once.
func (p *Process) refuseState(line string) error {
	if p.news.first(line) {
		p.trouble(driver.Unfit(line))
	}
	return driver.Unfit(line)
}

// tooOld refuses a state transfer to or from 0.1.0, which couldn't follow this release's log.
const tooOld = "the VM can't be protected while a host runs Duet 0.1.0: update that host to 0.2.0 first"

// unfit says in one line why this host can't take a state transfer, "" if it can.
func (p *Process) unfit(s wire.SeedBegin) string {
	if len(s.Sectors) == 0 && len(p.disks) > 0 { // every release since 0.2.0 sends them
		return tooOld
	}
	peer := ""
	if other := p.peer.Load().cfg; other != nil {
		peer = other.Name
	}
	own := p.own
	processors, err := processorsOf(s)
	if processors != nil { // nothing is replayed, so only the features that the guest has matter
		own.Counts, own.CPU, own.Leaves = s.Host.Counts, s.Host.CPU, s.Host.Leaves
		err = cmp.Or(err, processors.Fits(p.leaves))
	}
	if line := mismatch(p.host.Name, own, peer, s.Host); line != "" {
		return line
	}
	if err := cmp.Or(processorOf(s).Fits(p.leaves), err); err != nil {
		return fmt.Sprintf("host %s can't protect the VM: %s; give it the firmware and settings of host %s, or restart the guest on it",
			p.host.Name, plain(err.Error()), peer)
	}
	if want := uint64(p.def.MemoryMiB)<<20 + p.flashBytes(); s.Memory != want {
		return fmt.Sprintf("host %s can't protect the VM: its copy has %d bytes of memory, host %s's has %d; if the VM's definition was changed, stop the VM and start it again",
			p.host.Name, want, peer, s.Memory)
	}
	if own := p.places(p.drive(hardwareOf(s).pvpanic), s.Sectors); s.Disks != own {
		return fmt.Sprintf("host %s can't protect the VM: its disks lie at blocks %s, host %s's at %s; if they were changed, this passes by itself",
			p.host.Name, plain(own), peer, plain(s.Disks))
	}
	return ""
}

// tellHave sends the hashes of the pages that are here, if there are any.
func tellHave(to driver.Stream, m *mem.Memory, salt uint64, any bool) error {
	var sums, payload []byte
	for first := 0; any && first < m.Pages(); first += wire.MaxHave {
		sums = sums[:0]
		for n := first; n < min(first+wire.MaxHave, m.Pages()); n++ {
			sum := transfer.SumOf(m.Page(n), salt)
			sums = append(sums, sum[:]...)
		}
		var err error
		if payload, err = wire.AppendHave(payload[:0], first, sums); err != nil {
			return err
		}
		if err := to.Send(wire.Frame{Type: wire.TypeHave, Payload: payload}); err != nil {
			return err
		}
	}
	return to.Send(wire.Frame{Type: wire.TypeHave})
}

// Page implements driver.Arrival.
func (a *arrival) Page(n int, content []byte) error {
	m := a.g.memory()
	if n < 0 || n >= m.Pages() {
		return fmt.Errorf("%w: page %d of %d", wire.ErrFrame, n, m.Pages())
	}
	// A page that is zero already isn't touched, so that it stays unallocated.
	if !wire.IsZero(content) || !wire.IsZero(m.Page(n)) {
		copy(m.Page(n), content)
	}
	if a.g.smp != nil {
		a.g.smp.Hashes().Note(n, content)
	}
	return nil
}

// Restore implements driver.Arrival.
func (a *arrival) Restore(state []byte, f *driver.Follower) (driver.Replica, error) {
	g := a.g
	s, err := wire.DecodeState[*machine.Snapshot](state)
	switch {
	case err != nil:
	case s.Snapshot == nil:
		err = fmt.Errorf("%w: no state", wire.ErrFrame)
	default:
		a.telling.Wait()
		err = g.machine().Restore(s.Snapshot)
	}
	if err != nil {
		a.Drop()
		err = fmt.Errorf("the VM's copy can't be restored: %w", err)
		g.p.trouble(err)
		return nil, err
	}
	g.join()
	g.p.runsElsewhere()
	g.inherit(s)
	g.follow(event.Base(s.Base), f)
	shrink()
	return g, nil
}

// inherit takes over what the sender knows of the guest beside its machine.
func (g *guest) inherit(s wire.State[*machine.Snapshot]) {
	g.accessed, g.booted = boot.Accessed(s.Accessed), s.Booted
	g.blind.Store(!s.Points) // for when this copy leads
	g.peerReads.Store(&s.Checkpoints)
	g.rim.console.Continue(console.History(s.Screen))
	g.p.stations.add(s.Stations...)
	g.trackChanges(cbt.Parse(s.Changes))
}

// Drop implements driver.Arrival: the memory is kept for the next state transfer.
func (a *arrival) Drop() {
	a.g.cancel()
	a.telling.Wait()
	a.g.keep()
}

// spare is the memory of a copy that was halted, because it diverged or its link broke. The next state transfer sends only pages
// that differ from it. If none comes for a while, other VMs get the memory.
type spare struct {
	closing sync.Mutex // held while a machine is freed whose memory comes here

	mu     sync.Mutex
	memory *mem.Memory // or nil
	since  time.Time
}

// put keeps memory, in place of what was kept.
func (s *spare) put(m *mem.Memory, now time.Time) error {
	s.mu.Lock()
	old := s.memory
	s.memory, s.since = m, now
	s.mu.Unlock()
	if old != nil {
		return old.Close()
	}
	return nil
}

// take gives the memory away, if it has that size; other memory is freed. nil means that there is none.
func (s *spare) take(size uint64) *mem.Memory {
	s.closing.Lock()
	s.mu.Lock()
	m := s.memory
	s.memory = nil
	s.mu.Unlock()
	s.closing.Unlock()
	if m == nil || m.Size() == size {
		return m
	}
	_ = m.Close() // it fails only for memory that isn't mapped
	return nil
}

// outdated reports whether no state transfer will use the memory: the VM is off by block b, a user
// has it run unprotected, or none has come for keepFor.
func (s *spare) outdated(now time.Time, b pair.Block, unprotected bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.memory != nil && (b.Kind == pair.Free && b.Epoch > 0 || unprotected || now.Sub(s.since) > keepFor)
}

// keepFor is how long memory is kept for a state transfer: longer than a host takes to restart, or a cable to be plugged in again.
const keepFor = 10 * time.Minute

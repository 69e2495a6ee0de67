package vmproc

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/ftlink/session"
	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/console"
	"github.com/duet-ft/duet/hvd/driver"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/internal/smp"
	"github.com/duet-ft/duet/hvd/locate"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/vm"
)

// seedPages bounds the pages of a frame. The log of other VMs waits while a frame is on the cable.
const seedPages = 64

// transferred says how far a state transfer from here is.
type transferred struct {
	atomic.Pointer[vm.SeedProgress] // nil: no page was sent yet
}

func (t *transferred) describe(s *api.VM) {
	if p := t.Load(); p != nil {
		s.CopyPercent, s.CopySecondsLeft = p.Percent, int(math.Ceil(p.Left.Seconds()))
	}
}

// Begin implements driver.Live.
func (g *guest) Begin() wire.SeedBegin {
	g.sent.Store(nil)
	var salt [8]byte
	_, _ = rand.Read(salt[:]) // it never fails
	b := wire.SeedBegin{
		Memory: g.memory().Size(), Salt: binary.LittleEndian.Uint64(salt[:]), Host: g.p.own,
		Disks: g.p.places(g.drive(), g.bootSizes()), Sectors: g.bootSizes(), Features: g.made.Processor.Names(),
	}
	for _, shape := range g.shapes() {
		b.Shapes = append(b.Shapes, wire.DiskShape(shape))
	}
	if p := g.made.Processor; p != nil {
		b.CPUName = p.Name
	}
	if g.smp != nil {
		b.Processors, _ = json.Marshal(g.smp.Processors) // numbers never fail
	}
	b.Host.Machine = g.made.Version()
	return b
}

// Seed implements driver.Live.
func (g *guest) Seed(t *driver.Transfer, done func(error)) {
	g.stopSeed()
	var ctx context.Context
	ctx, g.seeding = context.WithCancel(g.p.life)
	go func() {
		link := g.p.peer.Load().link
		before := link.Stats().BytesOut
		stats, err := g.send(ctx, t)
		switch {
		case err == nil:
			g.p.seeded(stats, link.Stats().BytesOut-before)
			done(nil)
		case ctx.Err() == nil && !errors.Is(err, vm.ErrEnded): // else the guest's end is told
			done(g.p.seedFailed(err))
		}
	}()
}

// seedFailed says why a state transfer has failed, and returns the error for the driver.
func (p *Process) seedFailed(err error) error {
	switch {
	case errors.As(err, new(*vm.OutrunError)):
		err = fmt.Errorf("%w: %w", driver.ErrTooBusy, err)
		p.note(pair.ReasonGuestTooBusy, err.Error())
	case !errors.Is(err, session.ErrBye): // else the link tells it
		p.say("state transfer: " + err.Error())
	}
	return err
}

// send sends a guest's state, without the pages that the peer has already.
func (g *guest) send(ctx context.Context, t *driver.Transfer) (vm.SeedStats, error) {
	if !t.Resizes() { // every release since 0.2.0 says so
		return vm.SeedStats{}, g.p.refuseState(tooOld)
	}
	g.blind.Store(!g.makesPoints(t.Points()))
	if err := g.Blind(ctx, g.blind.Load()); err != nil {
		return vm.SeedStats{}, err
	}
	g.peerReads.Store(new(t.Checkpoints())) // for when this copy leads again, after two switchovers
	g.SecondaryReads(smp.Reader(t.Checkpoints()))
	return g.Engine.Seed(ctx, &sender{g: g, to: t}, t.Known, t.Log)
}

// seeded tells that a state transfer is over.
func (p *Process) seeded(stats vm.SeedStats, bytes uint64) {
	done := &api.Seed{
		Pages: stats.Pages, Known: stats.Known, Used: stats.Used, Rounds: stats.Rounds, Bytes: bytes,
		TotalMS: ms(stats.Total), PauseMS: ms(stats.Pause),
	}
	p.news.transferred(done)
	shrink()
	p.say(fmt.Sprintf("state transfer: %d pages (%d were there already), %d bytes in %.0f ms, the guest stood still for %.1f ms",
		done.Pages, done.Known, done.Bytes, done.TotalMS, done.PauseMS))
}

func ms(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }

// sender sends a guest's state; vm.Sink.
type sender struct {
	g       *guest
	to      *driver.Transfer
	payload []byte
	reads   wire.CheckpointReader
	screen  console.History // of the guest's console, where the state was taken
}

var (
	_ vm.Sink         = (*sender)(nil)
	_ vm.ScreenSink   = (*sender)(nil)
	_ vm.ProgressSink = (*sender)(nil)
)

// Pages implements vm.Sink.
func (s *sender) Pages(pages []int, page func(int) []byte) (err error) {
	for len(pages) > 0 {
		n := min(len(pages), seedPages)
		if s.payload, err = wire.AppendPlainPages(s.payload[:0], pages[:n], page); err != nil {
			return err
		}
		if err := s.to.Stream().Send(wire.Frame{Type: wire.TypePages, Payload: s.payload}); err != nil {
			return err
		}
		pages = pages[n:]
	}
	return nil
}

// Progress implements vm.ProgressSink.
func (s *sender) Progress(p vm.SeedProgress) { s.g.sent.Store(&p) }

// Screen implements vm.ScreenSink: the console's last output goes along. The guest stands still, so
// its board may be looked at, too.
func (s *sender) Screen(waiting []byte) {
	s.screen, s.reads = s.g.rim.console.History(waiting), s.g.reads()
}

// Snapshot implements vm.Sink.
func (s *sender) Snapshot(m *machine.Snapshot, base event.Base) error {
	b, err := s.state(m, base).Encode()
	if err != nil {
		return err
	}
	return s.to.State(b)
}

func (s *sender) state(m *machine.Snapshot, base event.Base) wire.State[*machine.Snapshot] {
	return wire.State[*machine.Snapshot]{
		Base: wire.Base(base), Snapshot: m, Accessed: wire.Accessed(s.g.accessed), Points: s.g.p.by.Method != locate.None, Answers: true,
		Screen: wire.Screen(s.screen), Booted: s.g.booted, Stations: s.g.p.stations.all(),
		Changes: s.g.rim.disks.BeganAt().String(), Checkpoints: s.reads,
	}
}

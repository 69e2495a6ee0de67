package vmproc

import (
	"context"
	"encoding/binary"
	"net/netip"
	"os"
	"testing"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/ftlink/session"
	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/driver"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/warden"
)

// linked returns two processes of a VM with a link between them, over loopback, and what their protocols are told.
func linked(t *testing.T) (both [2]*Process, inputs [2]chan pair.Input) {
	t.Helper()
	var addr [2]netip.Addr
	for i := range addr {
		var raw [4]byte
		binary.BigEndian.PutUint32(raw[:], 127<<24|1<<22|uint32(os.Getpid()<<1|i)&(1<<22-1))
		addr[i] = netip.AddrFrom4(raw)
	}
	for i := range both {
		both[i] = guarded(t, warden.Config{})
		both[i].incarnation = uint64(i + 1)
	}
	names := [2]string{"a", "b"}
	for i, p := range both {
		inputs[i] = make(chan pair.Input, 1024)
		cfg := p.around(&deaf{inputs: inputs[i]})
		cfg.Host = &arrivals{guests: guests{p}}
		d := driver.New(cfg)
		l := &peerLink{done: make(chan struct{})}
		end := session.PathConfig{Local: addr[i], Peer: netip.AddrPortFrom(addr[1-i], 0)}
		var err error
		l.link, err = session.New(session.Config{
			Self: session.Identity{Name: names[i], Key: keyOf(p)}, Peer: session.Peer{Name: names[1-i], Key: public(keyOf(both[1-i]))},
			VM: "vm-1", Incarnation: p.incarnation, Direct: end, Handler: &handler{p: p, t: l, end: d.NewLink()},
		})
		if err != nil {
			t.Fatal(err)
		}
		p.peer.Store(l)
		l.run(t.Context())
		ctx, cancel := context.WithCancel(t.Context())
		looped := make(chan struct{})
		go func() {
			defer close(looped)
			for {
				select {
				case f := <-p.calls:
					f(d)
				case <-ctx.Done():
					return
				}
			}
		}()
		t.Cleanup(func() { l.cut(); cancel(); <-looped })
	}
	return both, inputs
}

// deaf is a protocol that never wants anything, but for the end of a state transfer when it is told of a fault.
type deaf struct {
	driver.Machine
	inputs chan pair.Input
}

func (d *deaf) Role() pair.Role        { return pair.Receiving }
func (d *deaf) Block() pair.Block      { return pair.Block{} }
func (d *deaf) Protected() bool        { return false }
func (d *deaf) Stopping() bool         { return false }
func (d *deaf) CurrentSeed() pair.Seed { return pair.Seed{Incarnation: 1, N: 1} }
func (d *deaf) Step(in pair.Input) []pair.Output {
	d.inputs <- in
	if _, ok := in.(pair.Faulted); ok {
		return []pair.Output{pair.EndSeed{}}
	}
	return nil
}

// arrivals are machines that have memory only.
type arrivals struct{ guests }

// Receive implements driver.Host.
func (a *arrivals) Receive(wire.SeedBegin, driver.Stream) (driver.Arrival, error) {
	m, err := mem.New(64 << 20)
	if err != nil {
		return nil, err
	}
	g := a.surround(&guest{m: &machine.Machine{Memory: m}})
	return &arrival{g: g}, nil
}

// TestGivenUpWhilePagesArrive gives a state transfer up behind whose stream more pages wait than the link has handed in. They must not
// reach the machine, which is gone. Another stream follows.
func TestGivenUpWhilePagesArrive(t *testing.T) {
	both, inputs := linked(t)
	a, b := both[0], both[1]
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	want := func(host int, in pair.Input) {
		t.Helper()
		for {
			select {
			case got := <-inputs[host]:
				if got == in {
					return
				}
			case <-ctx.Done():
				t.Fatalf("the protocol isn't told %T%v", in, in)
			}
		}
	}
	want(0, pair.LinkUp{Incarnation: b.incarnation})
	want(1, pair.LinkUp{Incarnation: a.incarnation})
	out := a.peer.Load().conn.Load()
	begin, err := wire.SeedBegin{Seed: pair.Seed{Incarnation: 1, N: 1}}.Frame()
	if err != nil {
		t.Fatal(err)
	}
	if err := out.Send(begin); err != nil {
		t.Fatal(err)
	}
	want(1, pair.SeedBegin{Seed: pair.Seed{Incarnation: 1, N: 1}})
	page := make([]byte, mem.PageSize)
	for i := range page { // it is sent fast
		page[i] = byte(i)
	}
	send := func(first int) error {
		var pages []int
		for i := range seedPages {
			pages = append(pages, first+i)
		}
		return out.SendPages(pages, func(int) []byte { return page })
	}
	const count = 64 << 20 / mem.PageSize
	for first := 0; first < count; first += seedPages { // all of it once: some has arrived then
		if err := send(first); err != nil {
			t.Fatal(err)
		}
	}
	go func() {
		for first := 0; send(first) == nil; first = (first + seedPages) % count {
		}
	}()
	b.call(func(d *driver.Driver) { d.Step(pair.Faulted{Fault: pair.SeedFailed}) })
	want(1, pair.LinkDown{})
	want(1, pair.LinkUp{Incarnation: a.incarnation})
	if b.spare.take(64<<20) == nil {
		t.Error("the memory isn't kept for the next state transfer")
	}
}

// TestOutdated: the memory of a halted copy is given back when no state transfer will need it.
func TestOutdated(t *testing.T) {
	now := time.Now()
	for _, c := range []struct {
		kept  bool
		block pair.Block
		after time.Duration
		want  bool
	}{
		{true, pair.Block{Epoch: 3, Kind: pair.Solo}, time.Minute, false},
		{true, pair.Block{Epoch: 3, Kind: pair.Solo}, time.Hour, true},
		{true, pair.Block{Epoch: 3, Kind: pair.Free}, time.Second, true},
		{true, pair.Block{}, time.Minute, false}, // not read yet
		{false, pair.Block{Epoch: 3, Kind: pair.Free}, time.Hour, false},
	} {
		s := &spare{since: now}
		if c.kept {
			s.memory = &mem.Memory{}
		}
		if got := s.outdated(now.Add(c.after), c.block, false); got != c.want {
			t.Errorf("%+v: %v", c, got)
		}
		if got := s.outdated(now.Add(c.after), c.block, true); got != c.kept {
			t.Errorf("%+v, unprotected: %v", c, got)
		}
	}
}

// upToDate is a look that finds the definition unchanged.
func upToDate(context.Context) error { return nil }

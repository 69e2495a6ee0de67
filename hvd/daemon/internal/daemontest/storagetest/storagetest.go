// Package storagetest gives the hosts of package daemontest a storage.Session and a storage.Service
// on volumes in memory. It is a package of its own, so that daemontest imports no part of the
// daemon that is tested with it.
package storagetest

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/define"
	"github.com/duet-ft/duet/hvd/daemon/internal/daemontest"
	"github.com/duet-ft/duet/hvd/daemon/internal/storage"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/volume"
)

// Target is the name of the volume that New creates.
const Target = "iqn.2026-01.example:duet"

// Pair is the storage of both hosts.
type Pair struct {
	A, B *Host
	// Memory is the volume with the name Target.
	Memory *volume.Memory

	t     *testing.T
	units sync.Map // *volume.Memory by the target's name
}

// Host is the storage of one host.
type Host struct {
	*daemontest.Host
	Session *storage.Session
	Service *storage.Service
	// Defined, if it is set before Pair.Start, gets the definitions after each reading.
	Defined func(*volume.Volume, volume.Contents)
	// WriteErrors is what the daemon's session counts as iscsi.Session.SharedErrors.
	WriteErrors atomic.Uint64
	// Logins counts the attempts to log in, apart from visits.
	Logins atomic.Int32

	pair    *Pair
	fault   atomic.Pointer[Fault]
	current atomic.Pointer[atomic.Bool] // closes the daemon's session
}

// Fault decides about a host's access to a target. It may block.
type Fault func(target string, op volume.Op) error

// OpLogin is a login, for a Fault.
const OpLogin volume.Op = 0xff

// blocks is the size of the volume: 256 MiB.
const blocks = 256 << 11

// New formats a volume of 256 MiB, and names it in both hosts' settings. The hosts log in at
// p.Start, and from then on their fleets have the VMs that the volume defines.
func New(t *testing.T, p *daemontest.Pair) *Pair {
	s := &Pair{t: t, Memory: volume.NewMemory(blocks, 512)}
	if err := volume.Format(t.Context(), s.Memory.Session("test")); err != nil {
		t.Fatal(err)
	}
	s.Serve(Target, s.Memory)
	s.A, s.B = s.newHost(p.A), s.newHost(p.B)
	p.OnStart(s.A.Service.Run, s.B.Service.Run)
	return s
}

// Serve makes m the volume of a target, for all later logins.
func (p *Pair) Serve(target string, m *volume.Memory) { p.units.Store(target, m) }

// Create defines a VM with a disk of 1 MiB. The hosts find it at their next poll.
func (p *Pair) Create(vm string) volume.Definition {
	p.t.Helper()
	session := p.Memory.Session("test")
	v, err := volume.Open(p.t.Context(), session)
	if err = errors.Join(err, session.Join(p.t.Context())); err != nil {
		p.t.Fatal(err)
	}
	def, err := define.Create(p.t.Context(), v, volume.Definition{
		Name: vm, Slot: volume.AutoSlot, MemoryMiB: 64, Disks: []volume.DiskDef{{Name: "root", SizeBytes: 1 << 20}},
	})
	if err != nil {
		p.t.Fatal(err)
	}
	return def
}

// Copy returns a copy of Memory as it is now, without reservations.
func (p *Pair) Copy() *volume.Memory {
	p.t.Helper()
	copied, piece, zeros := volume.NewMemory(blocks, 512), make([]byte, 32<<10), make([]byte, 32<<10)
	from, to := p.Memory.Session("test"), copied.Session("test")
	for lba := uint64(0); lba < blocks; lba += uint64(len(piece) / 512) {
		err := from.Read(p.t.Context(), lba, piece)
		if err == nil && !bytes.Equal(piece, zeros) {
			err = to.Write(p.t.Context(), lba, piece)
		}
		if err != nil {
			p.t.Fatal(err)
		}
	}
	return copied
}

func (p *Pair) newHost(base *daemontest.Host) *Host {
	h := &Host{Host: base, pair: p}
	h.Configure(func(c *hostcfg.Config) { c.Volume = &hostcfg.Volume{Portal: "192.0.2.5:3260", Target: Target} })
	extents := func() bool { return true }
	h.Session = storage.New(storage.Config{
		Settings: h.Settings, Open: h.Open, Poll: daemontest.Poll, Retry: daemontest.Retry, Gate: h.Gate, Report: h.Report,
		Unnamed: func() {}, GiveUp: func(bool) {}, Extents: extents,
		Read: func(ctx context.Context, v *volume.Volume) (volume.Contents, error) { return h.Service.Read(ctx, v) },
		Defined: func(_ context.Context, v *volume.Volume, c volume.Contents) {
			h.Fleet.Define(c.VMs...)
			if h.Defined != nil {
				h.Defined(v, c)
			}
		},
	})
	h.Service = storage.NewService(storage.ServiceConfig{
		Name: h.Name, Dir: h.Dir, Poll: daemontest.Poll, Settings: h.Settings, Open: h.Open, Extents: extents,
		VMs: h.Fleet.VMs, LastVMs: func() []api.VM { return h.Fleet.States(context.Background()) },
		Act: func(ctx context.Context, vm, action string) (api.Outcome, error) {
			return api.Outcome{}, h.Fleet.Command(ctx, vm, action)
		},
		Session: h.Session, Fleet: h.Fleet, Gate: h.Gate, Link: h.Link, Report: h.Report,
	}, h.Ops)
	return h
}

// Open takes the place of storage.Open.
func (h *Host) Open(_ context.Context, l storage.Login) (storage.Store, error) {
	fault := func(op volume.Op) error {
		if f := h.fault.Load(); f != nil && *f != nil {
			return (*f)(l.Volume.Target, op)
		}
		return nil
	}
	if !l.Aside {
		h.Logins.Add(1)
	}
	if err := fault(OpLogin); err != nil {
		return storage.Store{}, err
	}
	m, ok := h.pair.units.Load(l.Volume.Target)
	if !ok {
		return storage.Store{}, errors.New("no such target")
	}
	b, closed := m.(*volume.Memory).Session(l.Host), new(atomic.Bool)
	if !l.Aside && l.Volume.Target == h.Settings().Volume.Target {
		h.current.Store(closed)
	}
	state := func() error {
		if closed.Load() {
			return iscsi.ErrClosed
		}
		return nil
	}
	b.Fault = func(op volume.Op, _ uint64, _ int) volume.Fault { return volume.Fault{Err: cmp.Or(state(), fault(op))} }
	return storage.Store{
		Blocks: counting{b, &h.WriteErrors}, Err: state,
		Join:  func(ctx context.Context) (string, error) { return "", b.Join(ctx) },
		Close: func() error { closed.Store(true); return nil },
	}, nil
}

// SetFault has f decide about all accesses from now on. nil ends that.
func (h *Host) SetFault(f Fault) { h.fault.Store(&f) }

// LogOut closes the daemon's session. The host logs in again within Poll and Retry.
func (h *Host) LogOut() { h.current.Load().Store(true) }

type counting struct {
	*volume.MemorySession
	errors *atomic.Uint64
}

func (c counting) SharedErrors() uint64 { return c.errors.Load() }

package sim

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/nexus"
	"github.com/duet-ft/duet/hvd/writecache"
)

// ways are what targets do differently. Each world has a target of one kind.
type ways struct {
	// byName lets a session write when any session with its initiator name is registered, as Linux's target does.
	byName bool
	// separate keeps the commands of each session apart, as SCST does: an ORDERED command waits for those of its own session, and
	// PREEMPT AND ABORT does no harm.
	separate bool
	// grumbles has REGISTER fail although it has registered: Linux's target does so where it has no folder to remember it in.
	grumbles bool
	// importer is the host that still imports the VM's disk at first, and so has the reservation; 2 and 3: neither has.
	importer int
	// firstRelease has imports done by the first release: one that holds the reservation takes it along when it leaves. Here it
	// leaves before a fence; behind one, the other host could do nothing about it.
	firstRelease bool
	// shared has the hosts use their own names for the VM, too, since the target lets no others in. Then a fence ends the other's session.
	shared bool
	// plain has the guest's secondary know only disks that answer when a request is done, as the release before does.
	plain bool
	// abused says that the target has refused a COMPARE AND WRITE before the history began.
	abused bool
	// limits are so small in some histories that a guest with two keys reaches them.
	limits writecache.Limits
}

// lio says that the target is Linux's.
func (w ways) lio() bool { return w.byName && !w.separate }

func newWays(seed uint64) ways {
	r := rand.New(rand.NewPCG(seed, 'v'))
	w := ways{byName: r.IntN(4) > 0, separate: r.IntN(4) == 0, grumbles: r.IntN(4) == 0, importer: r.IntN(4), firstRelease: r.IntN(2) == 0, shared: r.IntN(5) == 0, plain: r.IntN(5) == 0, abused: r.IntN(3) == 0}
	if seed%16 == 3 {
		const write = blockSectors * writecache.SectorSize
		w.limits = writecache.Limits{Depth: 1 + r.IntN(2), Epoch: write / 4, LongWrite: r.IntN(2) * write}
	}
	return w
}

// The initiator ports: first each host's for the VM, then from daemon on each host's own.
const (
	daemon    = 2
	portCount = 4
)

// reservation is who may write: those with a key, if there is a reservation, else everybody.
type reservation struct {
	keys   [portCount]uint64 // 0: not registered
	joined [portCount]uint64 // when it was registered, in World.order
	held   bool              // there is a reservation
	holder int               // whose it is
}

// port is the initiator port by its number.
func (w *World) port(n int) iscsi.Port {
	host := string(rune('a' + n%2))
	switch {
	case n >= daemon:
		return iscsi.Port{Initiator: nexus.Initiator(host), ISID: nexus.ISID(nexus.Daemon)}
	case w.volume.shared || w.bugs.oneName:
		return iscsi.Port{Initiator: nexus.Initiator(host), ISID: nexus.ISID(0)}
	}
	return nexus.Victim(host, 0)
}

// mayWrite applies the reservation.
func (v *volume) mayWrite(port int) bool {
	if !v.held || v.keys[port] != 0 {
		return true
	}
	other := (port + daemon) % portCount // the same host's
	return v.byName && v.keys[other] != 0 && v.w.ports[port].Initiator == v.w.ports[other].Initiator
}

// since is when the port was registered; of one that isn't, now.
func (v *volume) since(port int) uint64 {
	if v.keys[port] == 0 {
		return v.w.order
	}
	return v.joined[port]
}

// remove ends a registration, and the reservation with that of its holder.
func (v *volume) remove(port int) {
	v.keys[port] = 0
	if v.holder == port {
		v.held = false
	}
}

// beforeFence comes when the arbiter block gives the VM to one host, which shuts the other one out next.
func (v *volume) beforeFence() {
	if v.firstRelease && v.held && v.holder >= daemon && !v.w.updates(v.holder-daemon) {
		if p := v.w.hosts[v.holder-daemon]; p != nil {
			p.parts = 0
		}
		v.remove(v.holder)
	}
}

// Port is the session's.
func (s *session) Port() iscsi.Port { return s.t.p.w.ports[s.port()] }

// Registered is iscsi.Session.Registered.
func (s *session) Registered(context.Context) (in bool, err error) {
	err = s.run(looks, func() error {
		in = s.t.p.w.volume.keys[s.port()] != 0
		return nil
	})
	return in, err
}

// Registrations is iscsi.Session.Registrations.
func (s *session) Registrations(ctx context.Context) (list []iscsi.Registration, _ uint32, err error) {
	list, _, err = s.List(ctx)
	return list, 0, err
}

// Join is iscsi.Session.Join.
func (s *session) Join(ctx context.Context) error { return iscsi.Registrant{Reservations: s}.Join(ctx) }

// Leave is iscsi.Session.Leave.
func (s *session) Leave(ctx context.Context) error {
	if s.t.p.w.bugs.holderLeaves {
		return s.Register(ctx, 0)
	}
	return iscsi.Registrant{Reservations: s}.Leave(ctx)
}

// Fence is iscsi.Session.Fence. From here on, nothing lands that the other host's copy has sent by a registration of before.
func (s *session) Fence(ctx context.Context, victim iscsi.Port) error {
	s.fences = true
	err := iscsi.Registrant{Reservations: s}.Fence(ctx, victim)
	s.fences = false
	if err == nil {
		out := &s.t.p.w.volume.shutOut[1-s.t.p.host]
		*out = max(*out, s.free)
		s.t.p.w.endImports()
	}
	return err
}

// FencesByLogin has iscsi.Registrant use Oust instead of Settle.
func (s *session) FencesByLogin() bool { return s.t.p.w.volume.lio() }

// Oust is iscsi.Oust for the other host's copy, which notices and logs in again.
func (s *session) Oust(context.Context, iscsi.Port) error {
	w, host := s.t.p.w, 1-s.t.p.host
	if wait := max(w.volume.tasks.split[host], w.volume.blocked[host]) - w.now; wait > 0 {
		s.t.sleep(wait) // as for any login
	}
	return s.run(looks, func() error {
		if w.bugs.oustsNobody {
			return nil
		}
		w.volume.login[host], w.volume.tasks.until[host] = 0, 0
		if p := w.hosts[host]; p != nil {
			p.after(w.between(0, soon), p.logIn)
		}
		return nil
	})
}

// List implements iscsi.Reservations.
func (s *session) List(context.Context) (list []iscsi.Registration, named bool, err error) {
	w := s.t.p.w
	v := w.volume
	err = s.run(looks, func() error {
		for port, key := range v.keys {
			if key != 0 {
				list = append(list, iscsi.Registration{Key: key, Port: w.ports[port], Holder: v.held && v.holder == port})
			}
		}
		if v.keys[1-s.t.p.host] == 0 {
			s.free = w.order
		}
		return nil
	})
	return list, true, err
}

// Reservation implements iscsi.Reservations.
func (s *session) Reservation(context.Context) (holder uint64, typ byte, err error) {
	v := s.t.p.w.volume
	err = s.run(looks, func() error {
		if v.held {
			holder, typ = v.keys[v.holder], iscsi.WriteExclusiveRegistrantsOnly
		}
		return nil
	})
	if v.w.bugs.fenceUnheld && s.fences {
		typ = iscsi.WriteExclusiveRegistrantsOnly
	}
	return holder, typ, err
}

// Register implements iscsi.Reservations.
func (s *session) Register(_ context.Context, key uint64) error {
	v, port := s.t.p.w.volume, s.port()
	return s.run(registers, func() error {
		if key == 0 {
			v.remove(port)
		} else {
			v.w.order++
			v.keys[port], v.joined[port] = key, v.w.order
		}
		if v.grumbles {
			return &iscsi.CommandError{Op: "REGISTER", Status: checkCondition}
		}
		return nil
	})
}

// checkCondition is the SCSI status of a command that failed.
const checkCondition = 2

// Reserve implements iscsi.Reservations.
func (s *session) Reserve(_ context.Context, key uint64) error {
	v, port := s.t.p.w.volume, s.port()
	return s.run(registers, func() error {
		if v.keys[port] != key || v.held && v.holder != port {
			return iscsi.ErrReservationConflict
		}
		v.held, v.holder = true, port
		return nil
	})
}

// Preempt implements iscsi.Reservations.
func (s *session) Preempt(_ context.Context, key, victim uint64, abort bool) error {
	v, self := s.t.p.w.volume, s.port()
	return s.run(registers, func() error {
		if v.keys[self] != key {
			return iscsi.ErrReservationConflict
		}
		hit := false
		for port := range v.keys {
			if v.keys[port] != victim {
				continue
			}
			hit = true
			if v.keys[port] = 0; v.held && v.holder == port {
				v.holder = self
			}
			if abort && !v.w.bugs.fenceKeepsTasks {
				v.abort(port, "PREEMPT AND ABORT")
			}
		}
		if !hit {
			return iscsi.ErrReservationConflict
		}
		return nil
	})
}

// Settle implements iscsi.Reservations. On LIO it waits only for this session, as iscsi.Session's.
func (s *session) Settle(ctx context.Context) error {
	v := s.t.p.w.volume
	if v.w.bugs.fenceResets {
		return s.ResetUnit(ctx)
	}
	var until time.Duration
	err := s.run(looks, func() error {
		until = v.tasks.until[s.port()]
		for port := range v.tasks.until {
			if !v.separate && !v.lio() {
				until = max(until, v.tasks.until[port], v.blocked[port])
			}
		}
		return nil
	})
	if err != nil || until <= v.w.now || v.w.bugs.fenceKeepsTasks {
		return err
	}
	return s.t.await(func(done func(error)) { v.w.atIn(until, s.t.p, func() { done(nil) }) })
}

// Separate implements iscsi.Reservations.
func (s *session) Separate(context.Context) (separate bool, err error) {
	v := s.t.p.w.volume
	err = s.run(looks, func() error {
		separate = v.separate || v.w.bugs.fenceAborts
		return nil
	})
	return separate, err
}

// ResetUnit implements iscsi.Reservations.
func (s *session) ResetUnit(context.Context) error {
	v := s.t.p.w.volume
	return s.run(looks, func() error {
		for port := range v.keys {
			if !v.w.bugs.fenceKeepsTasks {
				v.abort(port, "LOGICAL UNIT RESET")
			}
		}
		return nil
	})
}

package volume

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/nexus"
)

// late is a session whose n-th write doesn't get through until the gate opens.
type late struct {
	*MemorySession
	n, writes int
	held      chan struct{} // closed when that write begins
	gate      chan struct{}
	// lost has the session give the write up when its context ends, as it does with what isn't on the wire yet; else it is executed late.
	lost bool
}

// Write implements Blocks.
func (l *late) Write(ctx context.Context, lba uint64, p []byte) error {
	if l.writes++; l.writes != l.n {
		return l.MemorySession.Write(ctx, lba, p)
	}
	close(l.held)
	if !l.lost {
		<-l.gate
		return l.MemorySession.Write(context.WithoutCancel(ctx), lba, p)
	}
	select {
	case <-l.gate:
		return l.MemorySession.Write(ctx, lba, p)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// TestLateWrite has each write of an update wait until another host has taken the lock over and made a disk. The late write must change nothing. If it
// wasn't sent yet, the end of the lease stops it; if it was, the fence of the lock's former owner does.
func TestLateWrite(t *testing.T) {
	for _, lost := range []bool{true, false} {
		n, more := 1, true
		for ; more; n++ {
			t.Run(fmt.Sprintf("lost %v, write %d", lost, n), func(t *testing.T) { more = lateWrite(t, lost, n) })
		}
		if n < 7 { // the arbiter block, two copies of the GPT, two of the definitions
			t.Errorf("the update had only %d writes", n-2)
		}
	}
}

// lateWrite says whether the update has an n-th write.
func lateWrite(t *testing.T, lost bool, n int) (reached bool) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		m := newMemory(t, 512)
		sa, sb := m.Session("a"), m.Session("b")
		if !lost {
			must(t, errors.Join(sa.Join(ctx), sb.Join(ctx)))
		}
		path := &late{MemorySession: sa, n: n, held: make(chan struct{}), gate: make(chan struct{}), lost: lost}
		a, err := Open(ctx, path)
		must(t, err)
		b, err := Open(ctx, sb)
		must(t, err)
		done := make(chan error, 1)
		go func() { _, err := a.create(ctx, vm("one", 16)); done <- err }()
		select {
		case <-path.held:
			reached = true
		case err := <-done:
			must(t, err)
			return
		}
		_, err = b.create(ctx, vm("two", 16))
		must(t, err)
		first := names(t, b)
		want, err := b.Disk(ctx, "two", "root")
		must(t, err)
		close(path.gate)
		if err := <-done; err == nil || !strings.Contains(err.Error(), "took 20s and was given up") && !errors.Is(err, iscsi.ErrReservationConflict) {
			t.Errorf("the update that came too late: %v", err)
		}
		if got, err := b.Disk(ctx, "two", "root"); err != nil || got != want || names(t, b) != first {
			t.Errorf("it landed late: disk of VM two %+v, before %+v, %v; VMs %s, before %s", got, want, err, names(t, b), first)
		}
		if h, err := Inspect(ctx, sb); err != nil || h.Damaged() || h.Err != nil {
			t.Errorf("the metadata is damaged: %+v, %v", h, err)
		}
	})
	return reached
}

// TestLateFormat has each write of a Format wait until another host has formatted the volume and made a disk on it.
func TestLateFormat(t *testing.T) {
	for n, reached := 1, true; reached; n++ {
		synctest.Test(t, func(t *testing.T) {
			ctx := t.Context()
			m := NewMemory(256<<20/512, 512)
			a, b := &late{MemorySession: m.Session("a"), n: n, held: make(chan struct{}), gate: make(chan struct{}), lost: true}, m.Session("b")
			done := make(chan error, 1)
			go func() { done <- Format(ctx, a) }()
			select {
			case <-a.held:
			case err := <-done:
				must(t, err)
				reached = false
				return
			}
			if err := Format(ctx, b); err != nil && !errors.Is(err, ErrFormatted) {
				t.Fatalf("write %d: the other host's Format: %v", n, err)
			}
			v, err := Open(ctx, b)
			must(t, err)
			time.Sleep(lockSteal) // of the test's time
			_, err = v.create(ctx, vm("one", 16))
			must(t, err)
			close(a.gate)
			if err := <-done; err == nil || !strings.Contains(err.Error(), "took 20s and was given up") {
				t.Errorf("write %d: the late Format: %v", n, err)
			}
			if _, err := v.Disk(ctx, "one", "root"); err != nil {
				t.Errorf("write %d landed late: %v", n, err)
			}
		})
	}
}

// TestLockOwner finds out which ports to shut out: the one that a lock block names, or those with the computer's name if a first release wrote it.
func TestLockOwner(t *testing.T) {
	port := func(initiator string, slot int) iscsi.Port {
		return iscsi.Port{Initiator: nexus.Initiator(initiator), ISID: nexus.ISID(slot)}
	}
	a, b, vm, tool := port("a", nexus.Daemon), port("b", nexus.Daemon), port("b", 0), port("tool-pc", 99)
	list := []iscsi.Registration{{Port: a}, {Port: b}, {Port: vm}, {Port: tool}, {Port: nexus.Victim("b", 1)}, {Port: iscsi.Port{Initiator: "iqn.2020-01.com.example:x"}}}
	for _, c := range []struct {
		lock lockRecord
		want []iscsi.Port
	}{
		{lockRecord{owner: "a", port: tool}, []iscsi.Port{tool}},
		{lockRecord{owner: "B"}, []iscsi.Port{b}},
		{lockRecord{owner: "pc"}, []iscsi.Port{tool}},
		{lockRecord{owner: "localhost"}, []iscsi.Port{a, b, tool}},
	} {
		block, former := c.lock.encode(512), c.lock
		former.port = iscsi.Port{}
		if !bytes.Equal(block[:portAt], former.encode(512)[:portAt]) {
			t.Errorf("%+v: the first releases read something else", c.lock)
		}
		l, err := decodeLock(block)
		if got := l.ports(list); err != nil || len(got) != len(c.want) || got[0] != c.want[0] || got[len(got)-1] != c.want[len(got)-1] {
			t.Errorf("%+v: %+v, %v", c.lock, got, err)
		}
	}
}

// TestOwnLock: a host that was started again takes its own lock over, and doesn't shut itself out.
func TestOwnLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		m := newMemory(t, 512)
		s := m.SessionOf(nexus.Victim("a", 3))
		must(t, s.Join(ctx))
		v, err := Open(ctx, s)
		must(t, err)
		_, err = v.takeLock(ctx, false)
		must(t, err)
		begun := time.Now()
		_, err = v.create(ctx, vm("web", 10))
		must(t, err)
		if took := time.Since(begun); took < lockSteal {
			t.Errorf("taken over after %v", took)
		}
	})
}

// cancelling is a session whose caller gives up while a COMPARE AND WRITE is under way.
type cancelling struct {
	*MemorySession
	cancel func()
}

func (c cancelling) CompareAndWrite(ctx context.Context, lba uint64, old, data []byte) (bool, error) {
	swapped, err := c.MemorySession.CompareAndWrite(ctx, lba, old, data)
	c.cancel()
	if ctx.Err() != nil {
		return false, fmt.Errorf("%w: %w", iscsi.ErrUnknownOutcome, ctx.Err())
	}
	return swapped, err
}

// TestCancelledUpdateLeavesNoLock: an import cancels the zeroing of its disk, and would then wait a
// minute for that job's lock.
func TestCancelledUpdateLeavesNoLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		s := newMemory(t, 512).SessionOf(nexus.Victim("a", 3))
		must(t, s.Join(ctx))
		v, err := Open(ctx, cancelling{s, cancel})
		must(t, err)
		if _, err = v.create(ctx, vm("web", 10)); !errors.Is(err, context.Canceled) {
			t.Errorf("got %v", err)
		}
		if l, _, err := v.readLock(t.Context()); err != nil || l.nonce != (GUID{}) {
			t.Errorf("the lock is %+v: %v", l, err)
		}
	})
}

// registry is a target that notes who is shut out, and how.
type registry struct {
	*MemorySession
	list []iscsi.Registration
	done []string
	isid [6]byte // of the last port fenced
}

func (r *registry) Registrations(context.Context) ([]iscsi.Registration, uint32, error) {
	return r.list, 1, nil
}

func (r *registry) Fence(_ context.Context, p iscsi.Port) error {
	r.done = append(r.done, "fence "+p.Initiator)
	r.isid = p.ISID
	return nil
}

func (r *registry) Oust(_ context.Context, p iscsi.Port) error {
	r.done = append(r.done, "oust "+p.Initiator)
	return nil
}

// TestShutOutSparesVMs: a host whose VMs have its own initiator name loses its daemon's session, and not its VMs.
func TestShutOutSparesVMs(t *testing.T) {
	b := nexus.Initiator("b")
	daemon := iscsi.Port{Initiator: b, ISID: nexus.ISID(nexus.Daemon)}
	for _, c := range []struct {
		vm   iscsi.Port
		lock lockRecord
		want string
	}{
		{nexus.Victim("b", 0), lockRecord{owner: "b", port: daemon}, "fence " + b},
		{iscsi.Port{Initiator: b, ISID: nexus.ISID(0)}, lockRecord{owner: "b", port: daemon}, "oust " + b},
		{iscsi.Port{Initiator: b, ISID: nexus.ISID(0)}, lockRecord{owner: "b"}, "fence " + b},
	} {
		r := &registry{MemorySession: NewMemory(8, 512).Session("a"), list: []iscsi.Registration{{Port: daemon}, {Port: c.vm}}}
		must(t, (&Volume{b: r}).shutOut(t.Context(), c.lock))
		if got := strings.Join(r.done, ", "); got != c.want {
			t.Errorf("VM %+v, lock %+v: %s, want %s", c.vm, c.lock, got, c.want)
		}
	}
}

// TestShutOutAddsISID checks that the fence can log in as a lock's owner that is known by name
// only. Otherwise it would send an ORDERED command, which can hang LIO.
func TestShutOutAddsISID(t *testing.T) {
	isid := [6]byte{0x80, 1}
	run := iscsi.Port{Initiator: nexus.OfRun(nexus.Initiator(nexus.Tool+"pc"), isid), AnyISID: true}
	r := &registry{MemorySession: NewMemory(8, 512).Session("a"), list: []iscsi.Registration{{Port: run}}}
	must(t, (&Volume{b: r}).shutOut(t.Context(), lockRecord{owner: "pc", port: run}))
	if r.isid != isid {
		t.Errorf("%q with ISID %x, want %x", r.done, r.isid, isid)
	}
}

// TestGivenUp has a caller give an update up during each of its writes. Another host can then have the lock at once, before it expires.
func TestGivenUp(t *testing.T) {
	for n, reached := 1, true; reached; n++ {
		synctest.Test(t, func(t *testing.T) {
			m := newMemory(t, 512)
			path := &late{MemorySession: m.Session("a"), n: n, held: make(chan struct{}), gate: make(chan struct{}), lost: true}
			a, err := Open(t.Context(), path)
			must(t, err)
			b, err := Open(t.Context(), m.Session("b"))
			must(t, err)
			ctx, cancel := context.WithCancel(t.Context())
			done := make(chan struct{})
			go func() { _, _ = a.create(ctx, vm("one", 16)); close(done) }()
			select {
			case <-path.held:
			case <-done:
				reached = false
			}
			cancel()
			time.AfterFunc(time.Second, func() { close(path.gate) })
			<-done
			begun := time.Now()
			_, err = b.create(t.Context(), vm("two", 16))
			must(t, err)
			if took := time.Since(begun); took > time.Second {
				t.Errorf("write %d: the next update took %v", n, took)
			}
		})
	}
}

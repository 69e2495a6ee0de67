package mirror

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/duet-ft/duet/ftlink/persist"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/internal/localdisk"
	"github.com/duet-ft/duet/hvd/internal/mirror/core"
	"github.com/duet-ft/duet/hvd/iscsi"
)

const mib = 1 << 20

func random(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{byte(rand.Int()), byte(rand.Int()), byte(rand.Int())}).Read(b)
	return b
}

// write stores random data durably, as the product does, and returns it.
func (p *testPair) write(s *iscsi.Session, off int64, n int) []byte {
	p.tb.Helper()
	data := random(n)
	p.must(persist.Write(p.ctx, s, func() error { return s.Write(p.ctx, uint64(off/512), data) }))
	return data
}

func (p *testPair) want(s *iscsi.Session, off int64, data []byte) {
	p.tb.Helper()
	got := make([]byte, len(data))
	if p.must(s.Read(p.ctx, uint64(off/512), got)); !bytes.Equal(got, data) {
		p.tb.Fatalf("the %d bytes at %d are not what was written", len(data), off)
	}
}

func (p *testPair) wantError(err error, words string) {
	p.tb.Helper()
	if err == nil || !strings.Contains(err.Error(), words) {
		p.tb.Fatalf("got %v, want an error with %q", err, words)
	}
}

func TestNewMirror(t *testing.T) {
	t.Parallel()
	p := newPair(t, 32*mib)
	for i, h := range p.hosts {
		p.must(os.WriteFile(h.device, random(DataOffset+32*mib), 0o600))
		d := h.open()
		p.must(errors.Join(Format(d, p.spec, i == 1), d.Close()))
		h.start()
	}
	sa, sb := p.hosts[0].login("a"), p.hosts[1].login("b")
	p.want(sa, 0, make([]byte, 4*mib))
	p.want(sb, mib, p.write(sa, mib, 8*mib))
	p.wantEqualDisks()
	if m := p.hosts[0].status(); m.Leader != "b" || m.Bytes != 32*mib {
		t.Errorf("got %+v", m)
	}
}

// TestHostsDie kills each host in turn, as leader and as follower, while the other one writes.
func TestHostsDie(t *testing.T) {
	t.Parallel()
	p, a, b := startPair(t, 16*mib)
	for i, hosts := range [][2]*testHost{{a, b}, {a, b}, {b, a}} {
		dying, staying := hosts[0], hosts[1]
		s := staying.login(staying.name)
		p.must(s.Join(p.ctx))
		before := p.write(s, 0, 8192)
		var writers sync.WaitGroup
		data := make([][]byte, 4)
		for w := range data {
			writers.Go(func() {
				for range 10 {
					data[w] = p.write(s, int64(1+w)*mib, 64<<10)
				}
			})
		}
		dying.kill()
		writers.Wait()
		p.want(s, 0, before)
		for w := range data {
			p.want(s, int64(1+w)*mib, data[w])
		}
		if in, err := s.Registered(p.ctx); !in || err != nil {
			t.Fatalf("round %d: the registration is gone (%v)", i, err)
		}
		if m := staying.awaitState(api.MirrorDegraded, ""); m.Leader != staying.name || m.Disks[1].State != api.DiskUnknown {
			t.Fatalf("round %d: got %+v", i, m)
		}
		s.Close()
		dying.start()
		p.wantEqualDisks()
	}
}

func TestReturningHostGetsWhatChanged(t *testing.T) {
	t.Parallel()
	p, a, b := startPair(t, 64*mib)
	s := b.login("b")
	p.write(s, 0, 16*mib)
	p.witness.Load().down.Store(true) // a planned stop needs none
	a.stop()
	for _, off := range []int64{3, 21, 50} {
		p.write(s, off*mib, mib)
	}
	a.wrote.Store(0)
	a.read.Store(0)
	b.read.Store(0)
	p.witness.Load().down.Store(false)
	a.start()
	p.wantEqualDisks()
	if got := [3]int64{a.wrote.Load(), a.read.Load(), b.read.Load()}; got != [3]int64{3 * mib, 3 * mib, 3 * mib} {
		t.Errorf("a wrote, a read, b read: %v bytes, want the 3 MiB that changed", got)
	}
}

func TestWitnessDownThenHostDies(t *testing.T) {
	t.Parallel()
	p, a, b := startPair(t, 16*mib)
	s := b.login("b")
	p.witness.Load().down.Store(true)
	b.await("the witness's absence", func(m api.Mirror) bool { return !m.Witness.OK && m.State == api.MirrorMirrored })
	data := p.write(s, 0, 8192)
	a.kill()
	b.awaitState(api.MirrorWaiting, api.WaitPartnerOrWitness)
	p.wantError(b.Leave(p.ctx), "can't take the volume over")
	p.witness.Load().down.Store(false)
	p.want(s, 0, data)
	p.witness.Load().down.Store(true) // it may fail afterwards, and over a reboot
	b.restart()
	p.want(s, 0, data)
}

func TestStaleHostWaits(t *testing.T) {
	t.Parallel()
	p, a, b := startPair(t, 16*mib)
	a.kill()
	data := p.write(b.login("b"), 0, 8192)
	b.kill()
	a.start()
	a.awaitState(api.MirrorWaiting, api.WaitPartner)

	// An initiator gives up its login meanwhile. That must not replace its next session.
	ctx, cancel := context.WithTimeout(p.ctx, 100*time.Millisecond)
	defer cancel()
	if _, err := iscsi.Dial(ctx, a.initiator("a")); err == nil {
		t.Fatal("the stale host serves")
	}
	b.start()
	s, err := iscsi.Dial(p.ctx, a.initiator("a"))
	p.must(err)
	defer s.Close()
	p.want(s, 0, data)
	if p.wantEqualDisks(); s.Logins() != 1 {
		t.Errorf("the session has had %d logins", s.Logins())
	}
}

// TestParkedPairStaysPaired writes during the clean that Park begins, which therefore can't clear
// that write's mark. The slow disk makes that clean last until host a stops.
func TestParkedPairStaysPaired(t *testing.T) {
	t.Parallel()
	p, a, b := startPair(t, 16*mib)
	disks, s := a.retime(&timedDisks{}), b.login("b")
	disks.delay.Store(int64(20 * time.Millisecond))
	p.write(s, 0, 8192) // so that the next write needn't wait for its mark
	p.must(errors.Join(b.Park(p.ctx, true), a.Park(p.ctx, true)))
	data := p.write(s, 0, 8192)
	a.stop()
	b.awaitState(api.MirrorWaiting, api.WaitPartnerOrWitness)
	b.stop()
	for _, h := range p.hosts {
		d := h.open()
		header, err := localdisk.ReadHeader(d)
		stored, mapErr := readMap(d, header)
		p.must(errors.Join(err, mapErr, d.Close()))
		if localdisk.Label(header).State != api.DiskPaired || len(bytes.Trim(stored, "\x00")) > 0 {
			t.Errorf("host %s: %+v, with marks %x", h.name, header, bytes.Trim(stored, "\x00"))
		}
	}
	b.start() // either can start alone
	p.want(b.login("b"), 0, data)
}

func TestForceAndConflict(t *testing.T) {
	t.Parallel()
	p, a, b := startPair(t, 16*mib)
	p.wantError(a.Force(p.ctx, false), "host b is up")
	old := p.write(a.login("a"), 0, 8192)
	a.kill()
	p.write(b.login("b"), 0, 8192)
	b.kill()
	a.start()
	a.awaitState(api.MirrorWaiting, api.WaitPartner)
	p.must(a.Force(p.ctx, false))
	s := a.login("a")
	p.want(s, 0, old)

	b.start()
	a.awaitState(api.MirrorConflict, "")
	b.await("its stop", func(m api.Mirror) bool { return m.State == api.MirrorConflict && m.Leader == "a" })
	ctx, cancel := context.WithTimeout(p.ctx, 100*time.Millisecond)
	defer cancel()
	if _, err := iscsi.Dial(ctx, b.initiator("b")); err == nil {
		t.Fatal("host b's initiators get a volume")
	}
	p.must(b.Replace(p.ctx, b.device))
	p.wantEqualDisks()
	p.want(b.login("b"), 0, old)
}

// TestReplacedDiskComesBack: a disk that held the vote has died, and answers again at a later boot.
func TestReplacedDiskComesBack(t *testing.T) {
	t.Parallel()
	p := newPair(t, 16*mib)
	p.witness.Store(nil)
	a, b := p.hosts[0], p.hosts[1]
	a.start()
	b.start()
	p.awaitMirrored()
	a.kill()
	old, err := os.ReadFile(a.device)
	p.must(errors.Join(err, os.Remove(a.device)))
	a.start()
	b.await("the missing disk", func(m api.Mirror) bool { return m.Disks[1].State == api.DiskMissing })
	p.must(b.Force(p.ctx, false))
	a.device = a.addDisk("second")
	p.must(a.Replace(p.ctx, a.device))
	data := p.write(b.login("b"), 0, 8192)
	p.wantEqualDisks()

	b.kill()
	a.kill()
	p.must(errors.Join(os.Remove(a.device), os.WriteFile(filepath.Join(a.files.Dir, "old"), old, 0o600)))
	searches := a.searches.Load()
	a.start()
	m := a.await("a search", func(api.Mirror) bool { return a.searches.Load() > searches+1 })
	if m.Disks[0].State != api.DiskMissing {
		t.Fatalf("it uses %+v", m.Disks[0])
	}
	b.start()
	b.await("the missing disk", func(m api.Mirror) bool { return m.Disks[1].State == api.DiskMissing })
	b.await("a forced start", func(api.Mirror) bool { return b.Force(p.ctx, false) == nil })
	p.want(a.login("a"), 0, data)
}

func TestForceTakesTheTermWhenTheWitnessReturns(t *testing.T) {
	t.Parallel()
	p, a, b := startPair(t, 16*mib)
	w := p.witness.Load()
	w.down.Store(true)
	b.await("its own poll to fail", func(m api.Mirror) bool { return strings.HasPrefix(m.Witness.Fault, "host b") })
	a.kill()
	b.awaitState(api.MirrorWaiting, api.WaitPartnerOrWitness)
	p.must(b.Force(p.ctx, false))
	w.down.Store(false)
	b.await("the witness", func(m api.Mirror) bool { return m.Witness.OK })
	b.kill()
	a.start()
	a.awaitState(api.MirrorWaiting, api.WaitPartner)
}

func TestWithoutWitness(t *testing.T) {
	t.Parallel()
	p, a, b := startPair(t, 16*mib)
	term := func() (h struct{ voter, disk ID }) {
		start := make([]byte, 8192)
		f, err := os.Open(a.device)
		p.must(err)
		defer f.Close()
		_, _ = f.ReadAt(start, 0)
		header, _ := core.ParseHeader(start)
		h.voter, h.disk = header.Voter, header.Disk
		return h
	}
	p.witness.Store(nil)
	b.await("a term without the witness", func(m api.Mirror) bool {
		h := term()
		return h.voter == h.disk && m.Witness.Holder == "a" && m.State == api.MirrorMirrored
	})
	s := a.login("a")
	b.kill()
	p.write(s, 0, 8192)
	b.start()
	p.awaitMirrored()
	a.kill()
	b.awaitState(api.MirrorWaiting, api.WaitPartner)
	a.start()
	p.witness.Store(newWitness())
	p.awaitMirrored()
	a.kill()
	b.awaitState(api.MirrorDegraded, "")
}

func TestCutOffHostAsksLate(t *testing.T) {
	t.Parallel()
	p := newPair(t, 16*mib)
	a, b := p.hosts[0], p.hosts[1]
	a.cfg.Handicap = func() time.Duration { return time.Hour }
	a.start()
	b.start()
	p.awaitMirrored()
	p.partitioned.Store(true)
	p.breakStream()
	b.awaitState(api.MirrorDegraded, "")
	data := p.write(b.login("b"), 0, 8192)
	p.partitioned.Store(false)
	p.want(a.login("a"), 0, data)
	p.wantEqualDisks()
}

func TestDiskFailsAndIsReplaced(t *testing.T) {
	t.Parallel()
	for i, role := range []string{"leader", "follower"} {
		t.Run(role, func(t *testing.T) {
			t.Parallel()
			p, _, _ := startPair(t, 16*mib)
			bad, good := p.hosts[i], p.hosts[1-i]
			s := bad.login("vm")
			bad.failWrites.Store(true)
			data := p.write(s, 0, 8192)
			good.await("the fault", func(m api.Mirror) bool {
				return m.State == api.MirrorDegraded && m.Leader == good.name && strings.Contains(m.Disks[1].Fault, errBroken.Error())
			})
			p.wantError(good.Replace(p.ctx, good.addDisk("second")), "only current data")
			small := bad.addDisk("small")
			p.must(os.Truncate(small, 20*mib))
			p.wantError(bad.Replace(p.ctx, small), "the mirror needs")
			p.wantError(bad.Replace(p.ctx, bad.addDisk("boot")), "boot disk")
			bad.device = bad.addDisk("second")
			bad.overwrite(0, random(16*mib)) // also where the volume has zeros
			p.must(bad.Replace(p.ctx, bad.device))
			p.wantEqualDisks()

			bad.failWrites.Store(false) // the old disk is still there, and must not be taken
			bad.restart()
			p.awaitMirrored()
			good.kill()
			if p.want(s, 0, data); bad.status().Disks[0].Device != bad.device {
				t.Errorf("it uses %+v", bad.status().Disks[0])
			}
		})
	}
}

func TestSlowDiskIsDroppedAndTriedAgain(t *testing.T) {
	t.Parallel()
	for i, role := range []string{"leader", "follower"} {
		t.Run(role, func(t *testing.T) {
			t.Parallel()
			p, a, _ := startPair(t, 16*mib)
			slow, s := p.hosts[i], a.login("a")
			slow.hang.Lock()
			p.write(s, 0, 8192)
			data := p.write(s, 0, 8192) // the hung write must not overwrite this one
			slow.await("the fault", func(m api.Mirror) bool { return strings.Contains(m.Disks[0].Fault, "behind") })
			slow.hang.Unlock()
			p.wantEqualDisks()
			p.want(s, 0, data)
		})
	}
}

func TestSoleDiskEndsSessionsAfterFailure(t *testing.T) {
	t.Parallel()
	p, a, b := startPair(t, 16*mib)
	b.stop()
	s, other := a.login("a"), a.login("other")
	losses := other.Losses()
	a.failWrites.Store(true)
	written := make(chan error, 1)
	go func() { written <- s.Write(p.ctx, 0, make([]byte, 512)) }()
	a.awaitState(api.MirrorWaiting, api.WaitDisk)
	a.failWrites.Store(false)
	if p.must(errors.Join(<-written, other.Sync(p.ctx))); other.Losses() == losses {
		t.Error("the other session hasn't counted a loss")
	}
}

func TestBadBlocksAndScrub(t *testing.T) {
	t.Parallel()
	p, a, b := startPair(t, 16*mib)
	s := b.login("b")
	data := p.write(s, 0, 4*mib)
	a.bad.Store(int64(DataOffset+4096), true)
	if p.want(s, 0, data); a.status().Disks[0].Repaired != 1 {
		t.Errorf("got %+v", a.status().Disks)
	}

	// Both disks have a bad block in one run, and one has rotted.
	a.bad.Store(int64(DataOffset+mib), true)
	b.bad.Store(int64(DataOffset+mib+128<<10), true)
	f, err := os.OpenFile(b.device, os.O_WRONLY, 0)
	p.must(err)
	_, err = f.WriteAt([]byte{^data[3*mib]}, DataOffset+3*mib)
	p.must(errors.Join(err, f.Close(), b.Scrub(p.ctx)))
	m := b.await("the scrub", func(m api.Mirror) bool { return m.LastScrub != nil })
	if got := m.LastScrub.Mismatches; len(got) != 1 || got[0].Offset != 3*mib || m.Disks[0].Repaired != 1 || m.Disks[1].Repaired != 2 {
		t.Errorf("got %+v, %+v", m.LastScrub, m.Disks)
	}
	for _, h := range p.hosts {
		for at := range h.bad.Range {
			t.Errorf("host %s still can't read at %d", h.name, at)
		}
	}
	b.await("the result's file", func(api.Mirror) bool { return loadSaved(b.cfg.StateFile, p.spec.Volume).LastScrub != nil })
}

func TestScrubIsMonthly(t *testing.T) {
	t.Parallel()
	p := newPair(t, 16*mib)
	then := time.Now().Add(-scrubEvery - time.Hour).UTC()
	stored := `{"volume":"` + p.spec.Volume.String() + `","last_scrub":{"at":"` + then.Format(time.RFC3339) + `"}}`
	for _, h := range p.hosts {
		p.must(os.WriteFile(h.cfg.StateFile, []byte(stored), 0o600))
		h.start()
	}
	p.hosts[1].await("a scrub", func(m api.Mirror) bool { return m.LastScrub != nil && m.LastScrub.At.After(then) })
}

func TestBadBlockInResyncSource(t *testing.T) {
	t.Parallel()
	p, a, b := startPair(t, 16*mib)
	b.stop()
	s := a.login("a")
	data := p.write(s, 0, 2*mib)
	a.bad.Store(int64(DataOffset+mib+8192), true)
	b.start()
	m := b.await("the bad block", func(m api.Mirror) bool { return len(m.Unreadable) > 0 && m.Resync.LeftBytes == 64<<10 })
	if m.State != api.MirrorResyncing || m.Unreadable[0] != (api.MirrorRange{Offset: mib, Bytes: 64 << 10, OlderCopy: "b"}) {
		t.Fatalf("got %+v", m)
	}
	if err := s.Read(p.ctx, (mib+8192)/512, make([]byte, 512)); !errors.Is(err, iscsi.ErrMedium) {
		t.Errorf("reading it: %v", err)
	}

	// The Sole host dies before the resync has ended.
	a.kill()
	b.awaitState(api.MirrorWaiting, api.WaitPartner)
	p.wantError(b.Force(p.ctx, false), "inconsistent")
	a.start()
	a.await("the bad block", func(m api.Mirror) bool { return len(m.Unreadable) > 0 })
	p.must(a.ZeroUnreadable(p.ctx))
	p.wantEqualDisks()
	clear(data[mib+8192:][:4096])
	p.want(s, 0, data)
}

func TestResyncShowsTimeLeft(t *testing.T) {
	t.Parallel()
	p, a, b := startPair(t, 4<<40)
	p.must(b.Replace(p.ctx, b.device))
	for _, h := range []*testHost{a, b} {
		m := h.await("an estimate", func(m api.Mirror) bool { return m.Resync != nil && m.Resync.LeftSeconds > 0 })
		if r := m.Resync; m.State != api.MirrorResyncing || r.Bytes <= m.Bytes || r.LeftBytes >= r.Bytes || r.SentBytes > mib {
			t.Errorf("host %s: %s, %+v", h.name, m.State, r)
		}
	}
}

func TestDiskReplacedDuringResync(t *testing.T) {
	t.Parallel()
	p, _, b := startPair(t, 4<<40)
	for range 2 {
		p.must(b.Replace(p.ctx, b.device))
		b.await("the resync", func(m api.Mirror) bool { return m.State == api.MirrorResyncing })
	}
}

func TestDisksThatCantBeReadAreDropped(t *testing.T) {
	t.Parallel()
	p, a, _ := startPair(t, 16*mib)
	s := a.login("a")
	for _, h := range p.hosts {
		for _, off := range []int64{0, core.HeaderBlock, DataOffset} {
			h.bad.Store(off, true)
		}
	}
	a.failWrites.Store(true)
	go s.Read(p.ctx, 0, make([]byte, 512)) // it waits for a leader
	a.await("the fault", func(m api.Mirror) bool { return strings.Contains(m.Disks[0].Fault, errDead.Error()) })
}

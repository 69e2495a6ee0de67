package mirror

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/internal/localdisk"
	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/image/tier"
)

// timedDisks gives a host's disks the timing of real ones.
type timedDisks struct {
	*testHost
	only       string        // a part of the names of the devices that have it
	errorAfter time.Duration // how long a read of a bad sector takes to fail
	blocks     bool          // nothing else is answered meanwhile
	pauseEvery int64         // after so many bytes, one write takes 2.5 s
	delay      atomic.Int64  // of each write
	slowRead   atomic.Int64  // the next read at this offset takes a second, and waits for held
	held       sync.Mutex

	busy            sync.RWMutex
	written, stalls atomic.Int64
}

type timedDisk struct {
	localdisk.Disk
	ds *timedDisks
}

func (ds *timedDisks) Open(device string) (localdisk.Disk, error) {
	d, err := ds.testHost.Open(device)
	if err != nil || !strings.HasSuffix(device, ds.only) {
		return d, err
	}
	return timedDisk{d, ds}, nil
}

func (d timedDisk) ReadAt(b []byte, off int64) (int, error) {
	if off > 0 && d.ds.slowRead.CompareAndSwap(off, 0) {
		time.Sleep(time.Second)
		d.ds.held.Lock()
		defer d.ds.held.Unlock()
	}
	n, err := d.Disk.ReadAt(b, off)
	if err != nil {
		d.ds.stalls.Add(1)
		if d.ds.blocks {
			d.ds.busy.Lock()
			defer d.ds.busy.Unlock()
		}
		time.Sleep(d.ds.errorAfter)
	}
	return n, err
}

func (d timedDisk) WriteAt(b []byte, off int64) (int, error) {
	d.ds.busy.RLock()
	defer d.ds.busy.RUnlock()
	n, every := int64(len(b)), d.ds.pauseEvery
	if sum := d.ds.written.Add(n); every > 0 && sum/every != (sum-n)/every {
		d.ds.stalls.Add(1)
		time.Sleep(2500 * time.Millisecond)
	}
	time.Sleep(time.Duration(d.ds.delay.Load()))
	return d.Disk.WriteAt(b, off)
}

func (d timedDisk) WriteDurably(b []byte, off int64) error {
	time.Sleep(time.Duration(d.ds.delay.Load()))
	return d.Disk.WriteDurably(b, off)
}

// retime restarts a host with such disks. Host a leads afterwards.
func (h *testHost) retime(ds *timedDisks) *timedDisks {
	h.stop()
	ds.testHost, h.cfg.Disks = h, ds
	h.start()
	p := h.pair
	p.awaitMirrored()
	if h.name == "a" {
		p.hosts[1].restart()
		p.awaitMirrored()
	}
	return ds
}

// overwrite changes a disk behind the mirror's back, at an offset of the volume.
func (h *testHost) overwrite(off int64, data []byte) {
	f, err := os.OpenFile(h.device, os.O_WRONLY, 0)
	h.pair.must(err)
	_, err = f.WriteAt(data, DataOffset+off)
	h.pair.must(errors.Join(err, f.Close()))
}

func (h *testHost) holds(off int64, data []byte) bool {
	f, err := os.Open(h.device)
	h.pair.must(err)
	defer f.Close()
	got := make([]byte, len(data))
	_, err = f.ReadAt(got, DataOffset+off)
	return err == nil && bytes.Equal(got, data)
}

func (h *testHost) spoil(off int64) { h.bad.Store(DataOffset+off, true) }

func (h *testHost) awaitRewritten() {
	h.pair.tb.Helper()
	h.await("the bad sectors' repair", func(api.Mirror) bool {
		for range h.bad.Range {
			return false
		}
		return true
	})
}

// drop takes a host's disk out of the mirror. It stays readable.
func (h *testHost) drop(s *iscsi.Session) {
	h.failWrites.Store(true)
	h.pair.write(s, 15*mib, 4096)
	h.awaitState(api.MirrorDegraded, "")
}

// keepWriting writes small blocks all over the range until stop, which checks them.
func (p *testPair) keepWriting(s *iscsi.Session, size int64) (stop func()) {
	var ended atomic.Bool
	var writer sync.WaitGroup
	last := map[int64][]byte{}
	writer.Go(func() {
		for i := int64(0); !ended.Load(); i++ {
			off := i * 7919 * 8192 % size
			last[off] = p.write(s, off, 8192)
			time.Sleep(2 * time.Millisecond) // its rate
		}
	})
	return func() {
		p.tb.Helper()
		ended.Store(true)
		writer.Wait()
		for off, data := range last {
			p.want(s, off, data)
		}
	}
}

// TestSlowBadSectorIsRepaired: a drive tries a bad sector for 7 s, and a SATA disk does nothing
// else meanwhile, so that it is dropped.
func TestSlowBadSectorIsRepaired(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		host           int
		blocks, scrubs bool
	}{
		"a scrub meets it":               {1, false, true},
		"a scrub meets it, and it hangs": {1, true, true},
		"a VM reads it":                  {0, false, false},
		"a VM reads it, and it hangs":    {0, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p, a, _ := startPair(t, 16*mib)
			data := p.write(a.login("a"), 8*mib, mib)
			h := p.hosts[c.host]
			disks := h.retime(&timedDisks{errorAfter: 7 * time.Second, blocks: c.blocks})
			h.spoil(8 * mib)
			if c.scrubs {
				p.must(a.Scrub(p.ctx))
				m := a.await("the scrub's end", func(m api.Mirror) bool { return m.LastScrub != nil })
				if len(m.LastScrub.Mismatches)+len(m.LastScrub.Unreadable) > 0 {
					t.Errorf("got %+v", m.LastScrub)
				}
			} else {
				p.want(a.login("a"), 8*mib, data[:8192])
				if a.status().Disks[0].Errors > 0 {
					t.Error("the read has waited for the disk's error")
				}
			}
			h.awaitRewritten()
			h.await("the error", func(m api.Mirror) bool { return m.Disks[0].Errors == 1 && m.Disks[0].Repaired == 1 })
			p.wantEqualDisks()
			if disks.stalls.Load() != 1 || !h.holds(8*mib, data) {
				t.Errorf("the sector was tried %d times, or is wrong", disks.stalls.Load())
			}
		})
	}
}

// TestSickDiskWarnsAndStaysOut runs before the parallel tests, whose load would add to its disk's
// latency until that is dropped for another reason.
func TestSickDiskWarnsAndStaysOut(t *testing.T) {
	for i, role := range []string{"leader", "follower"} {
		t.Run(role, func(t *testing.T) {
			t.Parallel()
			p, a, _ := startPair(t, 16*mib)
			sick, other := p.hosts[i], p.hosts[1-i]
			disks := sick.retime(&timedDisks{})
			stop := p.keepWriting(a.login("a"), 16*mib)
			disks.delay.Store(int64(500 * time.Millisecond))
			m := other.await("a warning", func(m api.Mirror) bool { return m.Disks[1].Slow })
			if d := m.Disks[1]; m.State != api.MirrorMirrored || m.Disks[0].Slow || d.LatencySeconds < 0.05 {
				t.Errorf("at the warning: %+v", m)
			}
			other.await("the drop", func(m api.Mirror) bool {
				return strings.Contains(m.Disks[1].Fault, "too slow") && m.Leader == other.name
			})
			searches, until := sick.searches.Load(), time.Now().Add(2*firstRetry)
			if m = sick.await("two pauses", func(api.Mirror) bool { return time.Now().After(until) }); sick.searches.Load() != searches {
				t.Errorf("it was tried again while it was slow: %+v", m.Disks[0])
			}
			disks.delay.Store(0)
			sick.await("its return", func(m api.Mirror) bool { return m.State == api.MirrorMirrored && !m.Disks[0].Slow })
			stop()
			p.wantEqualDisks()
		})
	}
}

// TestResyncTakesWhatTheSourceCantRead: both hosts lose power. The leader has a bad sector near a
// recent write, which the follower has intact.
func TestResyncTakesWhatTheSourceCantRead(t *testing.T) {
	t.Parallel()
	p, a, b := startPair(t, 16*mib)
	data := p.write(a.login("a"), 0, 2*mib)
	a.spoil(mib)
	b.spoil(mib + 8192)
	p.witness.Load().down.Store(true) // so that both disks stay Paired
	a.kill()
	b.kill()
	a.start()
	b.start()
	b.await("a working mirror", func(m api.Mirror) bool {
		if len(m.Unreadable) > 0 {
			t.Fatalf("got %+v", m)
		}
		return m.State == api.MirrorMirrored
	})
	a.awaitRewritten()
	b.awaitRewritten()
	if !a.holds(0, data) || !b.holds(0, data) {
		t.Error("a disk lacks the data")
	}
}

func TestDisksOutOfTheMirrorSupplySectors(t *testing.T) {
	t.Parallel()
	p, a, b := startPair(t, 16*mib)
	s := a.login("a")
	data := p.write(s, 0, 2*mib)
	b.drop(s)
	copy(data[4096:], p.write(s, 4096, 4096))
	a.spoil(8192) // beside a later write
	a.spoil(512)  // the dropped disk has lost another part of that sector
	b.spoil(1024)
	p.want(s, 0, data)

	a.spoil(mib)
	b.device = b.addDisk("second")
	p.must(b.Replace(p.ctx, b.device))
	p.wantEqualDisks()
	p.want(s, 0, data)
}

func TestOlderCopyNeedsConsent(t *testing.T) {
	t.Parallel()
	p, a, b := startPair(t, 16*mib)
	s := a.login("a")
	older := p.write(s, 0, mib)
	b.stop()
	data := p.write(s, 0, mib)
	a.spoil(8192)
	b.start()
	m := b.await("the bad block", func(m api.Mirror) bool { return len(m.Unreadable) > 0 })
	if err := s.Read(p.ctx, 8192/512, make([]byte, 512)); !errors.Is(err, iscsi.ErrMedium) || m.Unreadable[0].OlderCopy != "b" {
		t.Fatalf("reading it: %v; %+v", err, m.Unreadable)
	}
	p.must(a.UseOlderCopy(p.ctx))
	p.wantEqualDisks()
	copy(data[8192:], older[8192:][:4096])
	p.want(s, 0, data)
}

// TestPausingDiskIsFilled: a new disk pauses for 2.5 s now and then, as one with a full cache does.
func TestPausingDiskIsFilled(t *testing.T) {
	t.Parallel()
	const size = 48 * mib
	for _, by := range []string{"the old disk", "the partner"} {
		t.Run(by, func(t *testing.T) {
			t.Parallel()
			p, a, b := startPair(t, size)
			s := a.login("a")
			p.write(s, 0, size)
			disks := b.retime(&timedDisks{only: "second", pauseEvery: size / 2})
			if by == "the partner" {
				b.drop(s)
			}
			b.device = b.addDisk("second")
			p.must(b.Replace(p.ctx, b.device))
			b.await("its end", func(m api.Mirror) bool {
				if by == "the old disk" && m.Disks[0].State != api.DiskPaired {
					t.Fatalf("the old disk was given up: %+v", m)
				}
				return m.State == api.MirrorMirrored
			})
			p.wantEqualDisks()
			if disks.stalls.Load() == 0 || disks.written.Load() > 2*size {
				t.Errorf("the new disk has got %d MiB, with %d pauses", disks.written.Load()/mib, disks.stalls.Load())
			}
		})
	}
}

// TestPassesAreResumed interrupts a resync and a scrub of 4 TiB in each way.
func TestPassesAreResumed(t *testing.T) {
	t.Parallel()
	for _, pass := range []string{"resync", "scrub"} {
		t.Run(pass, func(t *testing.T) {
			t.Parallel()
			const size = 4 << 40
			p, a, b := startPair(t, size)
			progress := func(m api.Mirror) *api.MirrorProgress { return m.Scrub }
			if pass == "resync" {
				progress = func(m api.Mirror) *api.MirrorProgress { return m.Resync }
				p.must(b.Replace(p.ctx, b.device))
			} else {
				p.must(b.Scrub(p.ctx))
			}
			const step = 32 * mib
			a.slowReads.Store(true)
			b.slowReads.Store(true)
			left := int64(size)
			for _, interrupt := range []func(){p.breakStream, a.kill, b.kill} {
				a.await("progress", func(m api.Mirror) bool { return progress(m) != nil && progress(m).LeftBytes < left-step })
				left -= step
				if pass == "resync" {
					a.await("its record", func(api.Mirror) bool { return a.marked() < left && b.marked() < step })
				}
				interrupt()
				for _, h := range p.hosts {
					if h.stop == nil {
						h.start()
					}
				}
				a.await("the interruption's end", func(m api.Mirror) bool { return progress(m) != nil })
				if m := a.status(); progress(m) != nil && progress(m).LeftBytes > left+step/2 {
					t.Fatalf("%d bytes were left, and now %d are", left, progress(m).LeftBytes)
				}
			}
		})
	}
}

// TestRetiredDiskHasWhatBothHaveLost: a scrub finds the loss, after a working disk was replaced.
func TestRetiredDiskHasWhatBothHaveLost(t *testing.T) {
	t.Parallel()
	p, a, b := startPair(t, 16*mib)
	s := a.login("a")
	data := p.write(s, 0, mib)
	b.replaceBeside()
	p.awaitMirrored()
	b.stop()
	old, moved := filepath.Join(b.files.Dir, "first"), filepath.Join(b.files.Dir, "old")
	p.must(errors.Join(os.Rename(old, moved), os.Rename(b.device, old))) // only that name has faults
	b.device = old
	b.start()
	p.awaitMirrored()
	a.spoil(8192)
	b.spoil(8192)
	p.must(a.Scrub(p.ctx))
	m := b.await("the scrub", func(m api.Mirror) bool { return m.LastScrub != nil })
	if got := m.LastScrub.Unreadable; len(got) != 1 || got[0] != (api.MirrorRange{Bytes: 64 << 10, OlderCopy: "b"}) {
		t.Fatalf("got %+v", got)
	}
	p.must(a.UseOlderCopy(p.ctx))
	b.await("the repair", func(m api.Mirror) bool { return len(m.LastScrub.Unreadable) == 0 })
	b.awaitRewritten()
	p.wantEqualDisks()
	p.want(s, 0, data)
}

func TestScrubProgressIsSaved(t *testing.T) {
	at := func(seconds, done int64) remembered {
		return remembered{saved: saved{Scrub: &scrubbing{Done: done}}, at: time.Unix(seconds, 0)}
	}
	if !at(0, 0).outdates(remembered{}) || at(29, 1).outdates(at(0, 0)) || !at(30, 1).outdates(at(0, 0)) || at(99, 0).outdates(at(0, 0)) {
		t.Error("it isn't saved at its start and after each 30 s of progress alone")
	}
}

// TestNeighbouringSectorsOfBothDisks: each disk has lost another 512 bytes of one page. The target
// of the resync hangs over its own, and is dropped while it is asked for the other.
func TestNeighbouringSectorsOfBothDisks(t *testing.T) {
	tier.In(t, "native")
	t.Parallel()
	p, a, b := startPair(t, 16*mib)
	b.retime(&timedDisks{errorAfter: 3 * time.Second, blocks: true})
	s := a.login("a")
	data := p.write(s, 8*mib, 64<<10)
	b.stop()
	p.write(s, 8*mib+64<<10, 4096)
	a.restart() // so that it compares the whole chunk, and can't prove the other copy right
	a.spoil(8*mib + 512)
	b.spoil(8*mib + 1024)
	stop := p.keepWriting(s, mib)
	b.start()
	m := a.await("the bad block", func(m api.Mirror) bool { return len(m.Unreadable) > 0 })
	stop()
	if m.Unreadable[0].OlderCopy != "b" {
		t.Fatalf("got %+v", m.Unreadable)
	}
	a.await("the repair", func(m api.Mirror) bool { return m.Resync != nil && a.UseOlderCopy(p.ctx) == nil })
	p.wantEqualDisks()
	p.want(s, 8*mib, data)
}

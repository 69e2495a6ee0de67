package mirror

import (
	"errors"
	"math/bits"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/internal/localdisk"
	"github.com/duet-ft/duet/hvd/internal/mirror/core"
	"github.com/duet-ft/duet/image/tier"
)

// marked returns the bytes that the disk's stored map covers.
func (h *testHost) marked() (bytes int64) {
	f, err := os.Open(h.device)
	h.pair.must(err)
	defer f.Close()
	stored := make([]byte, core.Usual.MapSize(DataOffset+h.pair.spec.Bytes))
	_, err = f.ReadAt(stored, core.MapOffset)
	h.pair.must(err)
	for _, b := range stored {
		bytes += int64(bits.OnesCount8(b)) * core.Usual.Chunk()
	}
	return bytes
}

// replaceBeside begins to fill a new disk that holds other data, and returns the old one's path.
func (h *testHost) replaceBeside() (old string) {
	old, h.device = h.device, h.addDisk("second")
	h.overwrite(0, random(int(min(h.pair.spec.Bytes, 64*mib))))
	h.pair.must(h.Replace(h.pair.ctx, h.device))
	return old
}

func (h *testHost) label(device string) api.MirrorLabel {
	list, err := h.files.List()
	h.pair.must(err)
	for _, d := range list {
		if d.Device == device && d.Mirror != nil {
			return *d.Mirror
		}
	}
	return api.MirrorLabel{}
}

// TestWorkingDiskStaysUntilItsReplacementIsComplete: each disk has a latent bad sector, and a VM
// keeps writing.
func TestWorkingDiskStaysUntilItsReplacementIsComplete(t *testing.T) {
	t.Parallel()
	for i, role := range []string{"leader", "follower"} {
		t.Run(role, func(t *testing.T) {
			t.Parallel()
			p, a, _ := startPair(t, 32*mib)
			h, other, s := p.hosts[i], p.hosts[1-i], a.login("a")
			data := p.write(s, 16*mib, 4*mib)
			other.spoil(17 * mib)
			h.spoil(19 * mib)
			term, losses := other.stored().Term, s.Losses()
			stop := p.keepWriting(s, 16*mib)
			old := h.replaceBeside()
			m := h.await("its end", func(m api.Mirror) bool { return m.State == api.MirrorMirrored })
			stop()
			if m.Disks[0].Device != h.device || m.Disks[0].Repaired+m.Disks[0].Errors > 0 || other.stored().Term != term || s.Losses() != losses || !h.label(old).Replaced {
				t.Errorf("got %+v, term %d after %d, old disk %+v", m, other.stored().Term, term, h.label(old))
			}
			p.wantEqualDisks()
			h.restart()
			p.awaitMirrored()
			other.kill()
			p.want(h.login("later"), 16*mib, data)
			if h.status().Disks[0].Device != h.device {
				t.Errorf("it uses %+v", h.status().Disks[0])
			}
		})
	}
}

// TestPartnerDiesDuringReplacement: the old disk is current, so nothing needs to be forced.
func TestPartnerDiesDuringReplacement(t *testing.T) {
	t.Parallel()
	p, a, b := startPair(t, 1<<40)
	b.slowReads.Store(true)
	b.replaceBeside()
	m := a.await("the copy", func(m api.Mirror) bool { return m.Resync != nil })
	if m.State != api.MirrorResyncing || m.Disks[1].Replacement != b.device || m.Disks[1].State != api.DiskPaired {
		t.Errorf("got %+v", m)
	}
	data := p.write(a.login("a"), 0, mib)
	b.kill()
	a.kill()
	p.must(os.Remove(b.device))
	b.start()
	if err := b.Force(p.ctx, false); err != nil && b.status().Leader != "b" {
		t.Fatal(err)
	}
	p.want(b.login("b"), 0, data)
	if b.status().Disks[0].ReplacementFault == "" {
		t.Error("the status doesn't mention the missing replacement")
	}
}

// TestReplacedDiskIsTheFallback: a dropped disk is replaced, and the partner dies in the resync.
func TestReplacedDiskIsTheFallback(t *testing.T) {
	t.Parallel()
	for _, partial := range []bool{false, true} {
		t.Run(map[bool]string{false: "the old disk", true: "the partial one"}[partial], func(t *testing.T) {
			t.Parallel()
			p, a, b := startPair(t, 1<<40)
			s := a.login("a")
			data := p.write(s, 0, mib)
			b.drop(s)
			a.slowReads.Store(true)
			want, second := b.device, b.addDisk("second")
			p.must(b.Replace(p.ctx, second))
			b.await("progress", func(m api.Mirror) bool { return m.Resync != nil && m.Resync.LeftBytes < 1<<40-32*mib })
			a.kill()
			b.failWrites.Store(false)
			if partial {
				want = second
			}
			b.awaitState(api.MirrorWaiting, api.WaitPartner)
			if d, err := b.CanForce(p.ctx, partial); err != nil || d.Device != want || d.Partial != partial {
				t.Fatalf("it would use %+v: %v", d, err)
			}
			p.must(b.Force(p.ctx, partial))
			b.restart()
			p.want(b.login("b"), 0, data)
			if b.status().Disks[0].Device != want {
				t.Errorf("it uses %+v", b.status().Disks[0])
			}
		})
	}
}

// TestFillIsResumed has the host lose power, in which the replacement loses a write that it had.
func TestFillIsResumed(t *testing.T) {
	t.Parallel()
	const size = 64 * mib
	p, a, b := startPair(t, size)
	s := a.login("a")
	p.write(s, 0, size)
	disks := b.retime(&timedDisks{only: "second"})
	b.slowReads.Store(true)
	old := b.replaceBeside()
	b.await("progress", func(m api.Mirror) bool { return m.Resync != nil && m.Resync.LeftBytes < size/2 })
	p.must(b.Replace(p.ctx, b.device)) // repeating it changes nothing
	p.write(s, 0, 8192)
	b.kill()
	b.overwrite(0, random(8192))
	d, err := b.files.Open(old)
	p.must(err)
	p.must(errors.Join(d.Zero(core.MapOffset, core.Usual.Page), d.Close())) // a follower marks only as it stops
	b.slowReads.Store(false)
	b.start()
	b.await("its end", func(m api.Mirror) bool { return m.Disks[0].Device == b.device })
	p.wantEqualDisks()
	if disks.written.Load() > size*3/2 {
		t.Errorf("the new disk has got %d MiB", disks.written.Load()/mib)
	}
}

func TestMarkerResumes(t *testing.T) {
	m := marker{Disk: ID{1}, Term: 2, Gen: 3}
	for h, want := range map[[3]uint64]bool{{1, 2, 3}: true, {1, 2, 4}: true, {1, 2, 5}: false, {1, 2, 2}: false, {1, 3, 3}: false, {2, 2, 3}: false} {
		if m.resumes(core.Stored{Header: core.Header{Disk: ID{byte(h[0])}, Term: h[1]}, Record: core.Record{Gen: h[2]}}) != want {
			t.Errorf("with disk, term and generation %v it doesn't report %t", h, want)
		}
	}
}

// startDisk is a disk's first block.
type startDisk struct {
	localdisk.Disk
	start []byte
}

func (d startDisk) ReadAt(b []byte, _ int64) (int, error) { return copy(b, d.start), nil }

func FuzzMarker(f *testing.F) {
	f.Add(marker{ID{1}, ID{2}, 3, 4}.block()[:64])
	f.Fuzz(func(t *testing.T, b []byte) {
		if m := readMarker(startDisk{start: b}); readMarker(startDisk{start: m.block()}) != m {
			t.Errorf("%+v changes", m)
		}
	})
}

// brokenDisks fail each write of a second disk's data.
type brokenDisks struct{ *testHost }

type brokenDisk struct{ localdisk.Disk }

func (ds brokenDisks) Open(device string) (localdisk.Disk, error) {
	d, err := ds.testHost.Open(device)
	if err == nil && strings.HasSuffix(device, "second") {
		d = brokenDisk{d}
	}
	return d, err
}

func (brokenDisk) WriteAt([]byte, int64) (int, error) { return 0, errBroken }

func TestFailingReplacementIsGivenUp(t *testing.T) {
	t.Parallel()
	p, a, b := startPair(t, 16*mib)
	b.stop()
	b.cfg.Disks = brokenDisks{b}
	b.start()
	p.awaitMirrored()
	p.write(a.login("a"), 0, mib)
	term := a.stored().Term
	b.device = b.replaceBeside()
	a.await("the fault", func(m api.Mirror) bool { return strings.Contains(m.Disks[1].ReplacementFault, errBroken.Error()) })
	p.wantEqualDisks()
	if a.stored().Term != term {
		t.Error("the old disk has left the mirror")
	}
}

func TestReplacementIsCalledOff(t *testing.T) {
	t.Parallel()
	p, a, b := startPair(t, 1<<40)
	b.slowReads.Store(true)
	term := a.stored().Term
	p.must(b.Replace(p.ctx, b.replaceBeside()))
	b.restart()
	p.awaitMirrored()
	if m := b.status(); m.Disks[0].Replacement+m.Disks[0].ReplacementFault != "" || a.stored().Term != term+1 {
		t.Errorf("got %+v in term %d after %d", m.Disks[0], a.stored().Term, term)
	}
}

func TestPartnerFillsWhenTheOldDiskFails(t *testing.T) {
	tier.In(t, "native")
	t.Parallel()
	p, a, b := startPair(t, 64*mib)
	s := a.login("a")
	data := p.write(s, 0, mib)
	b.slowReads.Store(true)
	b.replaceBeside()
	b.failWrites.Store(true)
	b.restart() // so that the fill waits for a resync, which the old disk can't have
	b.await("the fault", func(m api.Mirror) bool { return m.Disks[0].Fault != "" && m.Disks[0].Replacement == b.device })
	b.await("the new disk", func(m api.Mirror) bool { return m.State == api.MirrorMirrored && m.Disks[0].Device == b.device })
	p.wantEqualDisks()
	p.want(s, 0, data)

	b.failWrites.Store(false)
	p.wantError(b.Grow(p.ctx, 0), "no more room") // it lists the disks, as happens each minute
	if old := filepath.Join(b.files.Dir, "first"); !b.label(old).Replaced {
		t.Errorf("the old disk is %+v", b.label(old))
	}
}

func TestVolumeGrows(t *testing.T) {
	t.Parallel()
	p, a, b := startPair(t, 16*mib)
	s := b.login("b")
	stop := p.keepWriting(s, 16*mib)
	p.wantError(a.Grow(p.ctx, 0), "no more room")
	p.must(os.Truncate(a.device, DataOffset+100*mib)) // as a controller does
	a.overwrite(16*mib, random(32*mib))
	p.wantError(a.Grow(p.ctx, 32*mib), "the disk of host b has")
	b.device = b.addDisk("second")
	p.must(errors.Join(os.Truncate(b.device, DataOffset+100*mib), b.Replace(p.ctx, b.device)))
	a.await("room", func(m api.Mirror) bool { return m.State == api.MirrorMirrored && m.MaxBytes == 99*mib })
	p.wantError(b.Grow(p.ctx, 16*mib), "can't shrink")
	for h, size := range []int64{40 * mib, 0} {
		p.must(p.hosts[h].Grow(p.ctx, size))
		for _, h := range p.hosts {
			h.await("the growth", func(m api.Mirror) bool {
				return m.State == api.MirrorMirrored && m.Growth == nil && (m.Bytes == size || m.Bytes == 99*mib && m.MaxBytes == 0)
			})
		}
	}
	stop()
	p.want(s, 20*mib, make([]byte, 512)) // the target has reported the new size by itself
	if blocks, _ := s.Capacity(); blocks != 99*mib/512 {
		t.Errorf("the session has %d blocks", blocks)
	}
	p.want(s, 20*mib, make([]byte, mib))
	data := p.write(s, 98*mib, mib)
	p.wantEqualDisks()
	a.kill()
	p.want(s, 98*mib, data)
}

// TestSlowDiskIsComparedAnew: a disk that is slow within the stall limit still answers.
func TestSlowDiskIsComparedAnew(t *testing.T) {
	tier.In(t, "native")
	t.Parallel()
	p, a, b := startPair(t, 16*mib)
	b.overwrite(0, random(mib))
	b.slowMap.Store(true)
	p.must(b.Replace(p.ctx, b.device))
	if b.slowMap.Load() {
		t.Fatal("it hasn't written its map")
	}
	p.wantEqualDisks()
	p.want(a.login("a"), 0, make([]byte, mib))
}

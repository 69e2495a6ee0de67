package mirror

import (
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/internal/mirror/core"
)

// TestMismatchWaitsForTheOwner: the leader's copy has decayed in more blocks than a status lists.
func TestMismatchWaitsForTheOwner(t *testing.T) {
	t.Parallel()
	for _, choice := range []string{"keep b", "keep b in a resync", "keep a in a resync", "replace a", "replace a beside"} {
		t.Run(choice, func(t *testing.T) {
			t.Parallel()
			p, a, b := startPair(t, 16*mib)
			s := a.login("a")
			good := p.write(s, 0, 4*mib)
			bad := slices.Clone(good)
			for i := range 20 {
				bad[i*128<<10] ^= 1
			}
			a.overwrite(0, bad)
			p.wantError(a.Keep(p.ctx, "b"), "no scrub")
			p.must(a.Scrub(p.ctx))
			b.await("the scrub", func(m api.Mirror) bool { return m.LastScrub != nil && len(m.LastScrub.Mismatches) == maxReported })
			write := func(off int64) {
				data := p.write(s, off, 4096)
				copy(good[off:], data)
				copy(bad[off:], data)
			}
			b.kill()
			write(4096) // in a disputed block
			b.start()
			p.awaitMirrored()
			if !a.holds(0, bad) || !b.holds(0, good) {
				t.Fatal("the resync has overwritten a copy, or missed a write")
			}
			if choice == "keep b in a resync" || choice == "keep a in a resync" {
				b.kill()
				write(64 << 10) // beside one
				a.restart()     // so it forgets what it has written alone
				b.start()
				b.await("the question", func(m api.Mirror) bool { return len(m.Disputed) > 0 })
				if !a.holds(0, bad) || !b.holds(0, good[:4096]) {
					t.Fatal("the resync has overwritten a copy")
				}
			}
			switch choice {
			case "keep a in a resync":
				good = bad
				p.must(b.Keep(p.ctx, "a"))
			case "replace a":
				p.must(a.Replace(p.ctx, a.device))
			case "replace a beside":
				a.replaceBeside()
				if m := b.awaitState(api.MirrorMirrored, ""); m.LastScrub.Kept != "" || !b.holds(0, good) {
					t.Fatalf("the replacement has made the choice: %+v", m.LastScrub)
				}
				a.await("its end", func(m api.Mirror) bool { return m.Disks[0].Device == a.device })
				if !a.holds(0, bad) {
					t.Fatal("the new disk lacks its copy")
				}
				p.must(a.Keep(p.ctx, "b"))
			default:
				p.must(a.Keep(p.ctx, "b"))
			}
			for _, h := range p.hosts {
				h.await("the choice's end", func(m api.Mirror) bool { return len(m.LastScrub.Mismatches) == 0 && m.LastScrub.Kept != "" })
			}
			p.wantEqualDisks()
			p.want(s, 0, good)
		})
	}
}

// TestScrubComparesWhatABusyDiskReadsLate has the intact copy on the disk that answers late, so a
// repair of that disk would destroy it. A VM's write nearby doesn't wait for the scrub's read.
func TestScrubComparesWhatABusyDiskReadsLate(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		busy   int
		writes bool
	}{
		"leader":                   {0, false},
		"follower":                 {1, false},
		"leader, beside a write":   {0, true},
		"follower, beside a write": {1, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p, a, _ := startPair(t, 16*mib)
			busy, decayed := p.hosts[c.busy], p.hosts[1-c.busy]
			disks := busy.retime(&timedDisks{})
			s := a.login("a")
			good := p.write(s, 8*mib, 4096)
			decayed.overwrite(8*mib, []byte{^good[0]})
			disks.slowRead.Store(DataOffset + 8*mib)
			func() {
				disks.held.Lock()
				defer disks.held.Unlock()
				p.must(a.Scrub(p.ctx))
				a.await("the slow read", func(api.Mirror) bool { return disks.slowRead.Load() == 0 })
				if c.writes {
					p.write(s, 8*mib+mib/2, 4096)
				}
			}()
			m := a.await("the scrub's end", func(m api.Mirror) bool { return m.LastScrub != nil })
			if len(m.LastScrub.Mismatches) != 1 || !busy.holds(8*mib, good) {
				t.Errorf("the intact copy is overwritten, or the mismatches are wrong: %+v", m.LastScrub)
			}
		})
	}
}

func TestExtentsKeepTheirBound(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 0))
	var list, added extents
	for range 2 * maxExtents {
		added = append(added, core.Extent{Off: r.Int64N(1<<16) << 16, Len: 1 << 16})
		list = list.with(added[len(added)-1])
	}
	if len(list) != maxExtents || slices.ContainsFunc(added, func(e core.Extent) bool { return !list.overlap(e) }) {
		t.Errorf("%d extents, or one is lost", len(list))
	}
}

// TestOverdueScrub also has the result of a scrub of release 0.3.0 protect its mismatch.
func TestOverdueScrub(t *testing.T) {
	t.Parallel()
	p := newPair(t, 16*mib)
	a, then := p.hosts[0], time.Now().Add(-scrubOverdue-time.Hour).UTC().Format(time.RFC3339)
	stored := `{"volume":"` + p.spec.Volume.String() + `","last_scrub":{"at":"` + then + `","mismatches":[{"offset":0,"bytes":65536}]}}`
	p.must(os.WriteFile(a.cfg.StateFile, []byte(stored), 0o600))
	a.start()
	if m := a.awaitState(api.MirrorDegraded, ""); !m.ScrubOverdue || len(m.LastScrub.Mismatches) != 1 {
		t.Errorf("got %+v", m)
	}
	p.hosts[1].start()
	a.await("a scrub", func(m api.Mirror) bool { return !m.ScrubOverdue && len(m.LastScrub.Mismatches) == 0 })
}

package volume

import (
	"bytes"
	"context"
	"testing"

	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/nexus"
	"github.com/duet-ft/duet/image/lio"
)

// TestTakesBack tries targets that keep their word about blocks that they took back, and others.
func TestTakesBack(t *testing.T) {
	refused := &iscsi.CommandError{Op: "UNMAP", Status: 2, Sense: iscsi.Sense{Key: 5}}
	for _, c := range []struct {
		name    string
		thin    bool
		answer  error // of UNMAP
		granule uint32
		want    bool
	}{
		{"zeros", true, nil, 1, true},
		{"zeros of large parts", true, nil, 4096, true},
		{"parts without room for a trial", true, nil, 1 << 14, false},
		{"old blocks", true, refused, 1, false},
		{"says nothing of zeros", false, nil, 1, false},
	} {
		s := &zeroSession{MemorySession: NewMemory(1<<18, 512).Session("a"), geometry: iscsi.Geometry{Physical: 1, Granule: c.granule, GranuleAt: 7}, thin: c.thin, answer: c.answer}
		must(t, Format(t.Context(), s))
		v := open(t, s)
		for _, slot := range []int{0, 1, MaxVMs - 1} {
			got, err := v.TakesBack(t.Context(), slot)
			if err != nil || got != c.want {
				t.Errorf("%s, slot %d: %v, %v", c.name, slot, got, err)
			}
		}
		room := make([]byte, trialSize)
		must(t, s.Read(t.Context(), v.first+trialAt/512, room))
		if !isZero(room) {
			t.Errorf("%s: the trial left something behind", c.name)
		}
		if h, err := Inspect(t.Context(), s); err != nil || h.Damaged() {
			t.Errorf("%s: %+v, %v", c.name, h, err)
		}
	}
}

// TestTrialPlace: each trial is within the room for trials, and begins where a part begins that the target takes back as a whole. Those of two VMs
// are apart as long as there is room.
func TestTrialPlace(t *testing.T) {
	for _, blockSize := range []uint64{512, 4096} {
		for granule := uint32(1); granule <= trialSize/512; granule *= 2 {
			g := iscsi.Geometry{Granule: granule, GranuleAt: granule / 2}
			taken := map[uint64]bool{}
			for slot := range uint64(MaxVMs) {
				const first = 2048
				at, n := trialPlace(g, first, blockSize, slot)
				if n == 0 {
					if uint64(granule)*blockSize < trialSize/2 {
						t.Fatalf("%d blocks of %d bytes: no place", granule, blockSize)
					}
					continue
				}
				if at < first+trialAt/blockSize || at+n > first+metadataSize/blockSize || at%uint64(granule) != uint64(g.GranuleAt) || n%uint64(granule) != 0 {
					t.Fatalf("%d blocks of %d bytes, slot %d: %d blocks at %d", granule, blockSize, slot, n, at)
				}
				taken[at] = true
			}
			if granule == 1 && len(taken) != MaxVMs {
				t.Errorf("%d places for %d VMs", len(taken), MaxVMs)
			}
		}
	}
}

// TestLIOTakesBack: of blocks that Linux's target has taken back, one reads zeros if they are in a file, and may read old data from its cache if they are on a
// disk. A new disk reads as zeros on both.
func TestLIOTakesBack(t *testing.T) {
	if *lioGuest == "" {
		t.Skip("make lio runs it: it takes an emulated machine")
	}
	for name, c := range map[string]struct {
		room int64
		want bool
	}{"file": {128 << 20, true}, "disk": {0, false}} {
		t.Run(name, func(t *testing.T) {
			ctx := context.WithoutCancel(t.Context())
			tg, err := lio.Start(ctx, lio.Config{Dir: t.TempDir(), Guest: *lioGuest, Size: 256 << 20, Zeroes: true, Room: c.room})
			must(t, err)
			defer tg.Kill()
			s, err := iscsi.Dial(ctx, iscsi.Config{Portal: tg.Portals()[0], Target: lio.IQN, Initiator: nexus.Initiator("a"), ISID: nexus.ISID(nexus.Daemon)})
			must(t, err)
			defer s.Close()
			must(t, Format(ctx, s))
			must(t, s.Join(ctx))
			if got, err := open(t, s).TakesBack(ctx, 3); err != nil || got != c.want {
				t.Errorf("%v, %v", got, err)
			}
			data := bytes.Repeat([]byte("old data"), 2<<20)
			d, err := NewDiskIO(s, Extent{FirstLBA: 1<<18 + 1, Blocks: uint64(len(data) / SectorSize)})
			must(t, err)
			if thin, err := d.zeroesThin(ctx); err != nil || thin != c.want {
				t.Errorf("it zeroes by unmapping: %v, %v", thin, err)
			}
			must(t, d.Persist(ctx, 0, data))
			must(t, Zero(ctx, d, nil))
			if must(t, d.Read(ctx, 0, data)); !isZero(data) {
				t.Error("a new disk has old data")
			}
		})
	}
}

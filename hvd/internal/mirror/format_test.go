package mirror

import (
	"errors"
	"fmt"
	"math/bits"
	"os"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/internal/mirror/core"
	"github.com/duet-ft/duet/image/tier"
)

func TestPlan(t *testing.T) {
	disk := func(bytes int64, blockSize int) api.LocalDisk {
		return api.LocalDisk{Host: "b", Device: "/dev/sdb", Bytes: bytes, BlockSize: blockSize}
	}
	boot := disk(1<<30, 512)
	boot.Boot = true
	for other, want := range map[api.LocalDisk]string{
		disk(1<<30+512, 512): "1050673152 512 <nil>",
		disk(1<<30, 4096):    "1050673152 4096 <nil>",
		disk(100<<40, 512):   "70368744177664 512 <nil>",
		disk(20<<20, 512):    "disk /dev/sdb of host b has 20971520 bytes",
		disk(1<<30, 8192):    "has sectors of 8192 bytes",
		boot:                 "is the boot disk",
	} {
		s, err := Plan(disk(80<<40, 512), other, 0)
		if got := fmt.Sprint(s.Bytes, s.BlockSize, " ", err); !strings.Contains(got, want) {
			t.Errorf("with %+v: got %s, want %s", other, got, want)
		}
	}
	// A disk of 960 GB fits another maker's, also behind a RAID controller.
	s, err := Plan(disk(960_197_124_096, 512), disk(960_197_124_096, 512), 0)
	if err := errors.Join(err, s.fits(disk(959_656_755_200, 512))); err != nil {
		t.Error(err)
	}
	for size, want := range map[int64]string{
		500<<20 - 1: "524288000 <nil>", 1008 << 20: "1056964608 <nil>", 1009 << 20: "and the mirror needs",
		-1: "from 16 MiB to 64 TiB", 65 << 40: "from 16 MiB to 64 TiB",
	} {
		s, err := Plan(disk(1<<30, 512), disk(2<<30, 512), size)
		if got := fmt.Sprint(s.Bytes, " ", err); !strings.Contains(got, want) {
			t.Errorf("for %d bytes: got %s, want %s", size, got, want)
		}
	}
}

// TestUnreadableRecords: a bad sector in the first header and one in the map lose nothing.
func TestUnreadableRecords(t *testing.T) {
	t.Parallel()
	p, a, b := startPair(t, 16*mib)
	s := b.login("b")
	a.stop()
	data := p.write(s, 0, mib)
	b.stop()
	b.bad.Store(int64(0), true)
	b.bad.Store(int64(core.MapOffset), true)
	b.start()
	a.start()
	p.wantEqualDisks()
	p.want(s, 0, data)
}

// TestMarksAreBounded writes to more chunks than a leader's crash may cost.
func TestMarksAreBounded(t *testing.T) {
	tier.In(t, "slow")
	t.Parallel()
	p, a, _ := startPair(t, 4<<40)
	s := a.login("a")
	const step = 16 * mib // the most that one command zeroes
	for off := int64(0); off < maxMarked+step; off += 256 * step {
		p.must(s.Zero(p.ctx, uint64(off/512), 256*step/512))
	}
	a.await("marks to be cleared", func(api.Mirror) bool {
		stored, marked := make([]byte, core.Usual.MapSize(4<<40)), 0
		f, err := os.Open(a.device)
		p.must(err)
		_, err = f.ReadAt(stored, core.MapOffset)
		p.must(errors.Join(err, f.Close()))
		for _, b := range stored {
			marked += bits.OnesCount8(b)
		}
		return int64(marked)*core.Usual.Chunk() < maxMarked/2
	})
}

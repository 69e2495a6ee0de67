package define

import (
	"context"
	"testing"

	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/volume"
)

var _ target = (*iscsi.Session)(nil)

// thinTarget counts the blocks that it zeroes by unmapping, and can zero in no other way.
type thinTarget struct {
	volume.Blocks
	target
	unmapped uint64
}

func (s *thinTarget) CanZeroThin() bool { return true }

func (s *thinTarget) ZeroThin(ctx context.Context, lba, n uint64) error {
	s.unmapped += n
	return s.Write(ctx, lba, make([]byte, n*volume.SectorSize))
}

func TestGuardedVolumeZeroesByUnmapping(t *testing.T) {
	ctx := t.Context()
	_, _, session := formatted(t)
	s := &thinTarget{Blocks: session}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	v, err := volume.Open(ctx, s)
	must(err)
	def, err := Create(ctx, v, definition("db"))
	must(err)
	h, err := Take(ctx, v, me, def)
	must(err)
	v, err = h.Guard(ctx, v)
	must(err)
	must(v.Fill(ctx, def, def.Disks[0].Name, volume.DiskNew, func(ctx context.Context, d *volume.DiskIO) error { return volume.Zero(ctx, d, nil) }))
	if must(h.Release(ctx)); s.unmapped*volume.SectorSize < def.Disks[0].SizeBytes {
		t.Errorf("%d blocks were unmapped", s.unmapped)
	}
}

package define

import (
	"context"

	"github.com/duet-ft/duet/ftlink/persist"
	"github.com/duet-ft/duet/hvd/volume"
)

// guarded is a volume on which a keeper writes only while its hold or lease is good.
type guarded struct {
	volume.Blocks
	allow func(write func() error) error
}

// target is a volume that does by itself what else takes writes.
type target interface {
	Zero(ctx context.Context, lba, n uint64) error
	CanZeroThin() bool
	ZeroThin(ctx context.Context, lba, n uint64) error
	Thin() bool
	Unmap(ctx context.Context, lba, n uint64) error
}

// able is one of those.
type able struct {
	guarded
	t target
}

// Guard opens the volume anew for what the hold allows: writes fail when it couldn't be renewed for too long.
func (h *Hold) Guard(ctx context.Context, v *volume.Volume) (*volume.Volume, error) {
	return v.Reopen(ctx, guard(v.Blocks(), func(write func() error) error {
		if err := h.Valid(); err != nil {
			return err
		}
		return write()
	}))
}

// guard has each write to b go through allow.
func guard(b volume.Blocks, allow func(write func() error) error) volume.Blocks {
	if t, ok := b.(target); ok {
		return able{guarded{b, allow}, t}
	}
	return guarded{b, allow}
}

// Unwrap returns the volume itself.
func (g guarded) Unwrap() volume.Blocks { return g.Blocks }

// Losses implements persist.Losses.
func (g guarded) Losses() uint64 { return persist.Losses(g.Blocks) }

// Write implements volume.Blocks.
func (g guarded) Write(ctx context.Context, lba uint64, p []byte) error {
	return g.allow(func() error { return g.Blocks.Write(ctx, lba, p) })
}

// CompareAndWrite implements volume.Blocks.
func (g guarded) CompareAndWrite(ctx context.Context, lba uint64, old, new []byte) (swapped bool, err error) {
	err = g.allow(func() (err error) {
		swapped, err = g.Blocks.CompareAndWrite(ctx, lba, old, new)
		return err
	})
	return swapped, err
}

// Zero fills blocks with zeros.
func (a able) Zero(ctx context.Context, lba, n uint64) error {
	return a.allow(func() error { return a.t.Zero(ctx, lba, n) })
}

// CanZeroThin says that the target claims to do ZeroThin.
func (a able) CanZeroThin() bool { return a.t.CanZeroThin() }

// ZeroThin fills blocks with zeros by unmapping them.
func (a able) ZeroThin(ctx context.Context, lba, n uint64) error {
	return a.allow(func() error { return a.t.ZeroThin(ctx, lba, n) })
}

// Thin says that blocks can be given back.
func (a able) Thin() bool { return a.t.Thin() }

// Unmap gives blocks back.
func (a able) Unmap(ctx context.Context, lba, n uint64) error {
	return a.allow(func() error { return a.t.Unmap(ctx, lba, n) })
}

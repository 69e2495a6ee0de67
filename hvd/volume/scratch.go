package volume

import (
	"context"
	"fmt"
)

// scratchName is the area of a draft that is never committed.
const scratchName = "spool"

// ReserveScratch allocates a draft that only its keeper reads, and that ends by Drop. It gets as
// many bytes as are wanted and free, or fails with ErrFull if those are fewer than least.
func (v *Volume) ReserveScratch(ctx context.Context, d Draft, least, wanted uint64) (Draft, error) {
	err := v.update(ctx, func(u *update) error {
		i := u.draft(d)
		switch {
		case i < 0 && d.Extents != nil:
			return ErrDraftLost
		case !v.extentsAllowed():
			return fmt.Errorf("%w: %w", ErrFull, ErrOldFormat)
		}
		has, bs := d.Extents[scratchName], uint64(u.table.blockSize)
		free := blocksOf(u.free()) * bs
		if free < least {
			return fmt.Errorf("%w: it had %s free; delete a disk or a snapshot, or get more space: grow the LUN, or for a mirror run duet volume grow", ErrFull, size(free+blocksOf(has)*bs))
		}
		added, err := u.allocate(has, blocksOf(has)*bs+min(free, max(least, wanted)))
		if err != nil {
			return err
		}
		next := d
		if next.Extents = (areas{scratchName: join(has, added...)}); i >= 0 {
			u.drafts[i] = next
		} else if err := u.addDraft(&next); err != nil {
			return err
		}
		d = next
		return nil
	})
	return d, err
}

// Scratch gives access to what ReserveScratch has allocated. b is the volume as long as the draft
// is the caller's.
func (d Draft) Scratch(b Blocks) (*DiskIO, error) { return OpenExtents(b, d.Extents[scratchName]) }

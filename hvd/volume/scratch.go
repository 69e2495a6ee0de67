package volume

import (
	"context"
	"errors"
	"fmt"
)

// scratchName is the area of a draft that is never committed.
const scratchName = "spool"

// backupJob and planJob are the values of Draft.Job for such drafts. The name of the area doesn't
// tell them from others, since a disk may have the same.
const backupJob, planJob = "backup", "spool"

// ErrNoSpool means that the planned space can't take more.
var ErrNoSpool = errors.New("the spool has no room")

// IsScratch reports whether a draft holds nothing of a VM, and so gives way to disks.
func (d Draft) IsScratch() bool { return d.Job == backupJob || d.Job == planJob }

// Usable fails with ErrNoSpool if no backup may write to the spool.
func (s Spool) Usable() error {
	switch {
	case s.RefusedVM != "":
		return fmt.Errorf("%w since the storage refused a write to it: free space in its pool, then run duet volume spool SIZE", ErrNoSpool)
	case s.Planned == 0:
		return fmt.Errorf("%w, as none is planned: run duet volume spool SIZE", ErrNoSpool)
	}
	return nil
}

// ReserveSpool is ReserveScratch within the planned space. It fails with ErrNoSpool.
func (v *Volume) ReserveSpool(ctx context.Context, d Draft, least, wanted uint64) (Draft, error) {
	return v.reserveScratch(ctx, d, least, wanted, func(u *update) ([]Extent, error) {
		gaps, err := within(u.spool.extents, u.free()), u.spool.Usable()
		if err == nil && blocksOf(gaps)*uint64(u.table.blockSize) < least {
			err = fmt.Errorf("%w beyond its %s: enlarge it with duet volume spool SIZE", ErrNoSpool, size(u.spool.Given))
		}
		return gaps, err
	})
}

// ReserveScratch allocates or enlarges a draft that only its keeper reads, and that ends by Drop.
// It gets up to the bytes that are wanted, or fails with ErrFull if fewer than least are free. It
// takes any free space, so it is only for a volume that can't be thin.
func (v *Volume) ReserveScratch(ctx context.Context, d Draft, least, wanted uint64) (Draft, error) {
	return v.reserveScratch(ctx, d, least, wanted, func(u *update) (gaps []Extent, err error) {
		gaps = u.free()
		if free := blocksOf(gaps) * uint64(u.table.blockSize); free < least {
			err = fmt.Errorf("%w: it had %s free; delete a disk or a snapshot, or run duet volume grow", ErrFull, size(free+v.Bytes(d)))
		}
		return gaps, err
	})
}

func (v *Volume) reserveScratch(ctx context.Context, d Draft, least, wanted uint64, room func(*update) ([]Extent, error)) (Draft, error) {
	next := d
	err := v.update(ctx, func(u *update) error {
		i := u.draft(d)
		switch {
		case i < 0 && d.Extents != nil:
			return ErrDraftLost
		case !v.extentsAllowed():
			return fmt.Errorf("%w: %w", ErrFull, ErrOldFormat)
		}
		gaps, err := room(u)
		if err != nil {
			return err
		}
		// One step takes at most a quarter, so that a backup holds little that another one lacks.
		bs := uint64(u.table.blockSize)
		n := roundUp(max(least, min(wanted, blocksOf(gaps)*bs/4)), alignment)
		next.Extents = areas{scratchName: join(d.Extents[scratchName], cut(gaps, 0, n/bs)...)}
		if i < 0 {
			return u.addDraft(&next)
		}
		u.drafts[i] = next
		return nil
	})
	if err != nil {
		return d, err
	}
	return next, nil
}

// Scratch gives access to what ReserveScratch has allocated. b is the volume as long as the draft
// is the caller's.
func (d Draft) Scratch(b Blocks) (*DiskIO, error) { return OpenExtents(b, d.Extents[scratchName]) }

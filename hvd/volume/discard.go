package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/duet-ft/duet/hvd/iscsi"
)

const (
	// discardPart is how many bytes a target is told at a time that they hold nothing any more.
	discardPart = 1 << 30
	// discardFor limits how long a deletion takes for that. What is left then keeps its space until a new disk uses it.
	discardFor = 20 * time.Second
)

// thin is a volume that may have less storage behind it than it has blocks.
type thin interface {
	Thin() bool // it takes blocks back
	Unmap(ctx context.Context, lba, n uint64) error
}

// thin returns the volume if it takes blocks back, else nil.
func (v *Volume) thin() thin {
	if t, ok := v.b.(thin); ok && t.Thin() {
		return t
	}
	return nil
}

// Thin reports whether the target takes blocks back.
func (v *Volume) Thin() bool { return v.thin() != nil }

// discard gives the space of a disk back to a thin volume, or with an empty name that of all disks
// and snapshots of a VM, before they are deleted. Nobody else has blocks there yet that a late
// command could hit. A host that dies meanwhile leaves a VM whose disks are DiskPartial.
func (v *Volume) discard(ctx context.Context, vm, uuid, disk string) error {
	t := v.thin()
	if t == nil {
		return nil
	}
	var gone []Extent
	err := v.update(ctx, func(u *update) error {
		i, err := u.index(vm, uuid)
		if err != nil {
			return err
		}
		d := &u.vms[i]
		if err := cmp.Or(d.spares(disk), u.undrafted(*d)); err != nil {
			return err
		}
		a := u.areasOf(*d)
		for k := range d.Disks {
			if name := d.Disks[k].Name; disk == "" || disk == name {
				d.Disks[k].State = DiskPartial
				gone = append(gone, a[name]...)
			}
		}
		if disk == "" {
			u.snapshots = slices.DeleteFunc(u.snapshots, func(s Snapshot) bool {
				if s.of(*d) {
					a[trashName] = append(a[trashName], areas(s.Extents).all()...)
				}
				return s.of(*d)
			})
			gone = append(gone, a[trashName]...)
		}
		return nil
	})
	if err != nil {
		return err
	}
	if err := v.unmap(ctx, t, gone); err != nil {
		return fmt.Errorf("VM %s: %w", vm, err)
	}
	return nil
}

// unmap gives extents back, for discardFor at most.
func (v *Volume) unmap(ctx context.Context, t thin, list []Extent) error {
	end := time.Now().Add(discardFor)
	for _, e := range list {
		if err := v.unmapUntil(ctx, t, e, end); err != nil {
			return err
		}
	}
	return nil
}

// unmapUntil gives an extent back, until a time. What the target refuses costs its space and no
// more. After any other error, a command may still be under way.
func (v *Volume) unmapUntil(ctx context.Context, t thin, e Extent, end time.Time) error {
	_, bs := v.b.Capacity()
	for at := uint64(0); at < e.Blocks && time.Now().Before(end); {
		if err := ctx.Err(); err != nil {
			return err
		}
		n := min(e.Blocks-at, discardPart/uint64(bs))
		// Not cancelled: a command that is given up may be executed late.
		err := t.Unmap(context.WithoutCancel(ctx), e.FirstLBA+at, n)
		if declined(err) {
			return nil
		}
		if err != nil {
			return err
		}
		at += n
	}
	return nil
}

// declined says that the target doesn't take blocks back that it was offered.
func declined(err error) bool {
	var refused *iscsi.CommandError
	return errors.Is(err, iscsi.ErrUnsupported) || errors.As(err, &refused) && !errors.Is(err, iscsi.ErrReservationConflict) && !errors.Is(err, iscsi.ErrUnknownOutcome)
}

// spares fails if a disk is the VM's only one, or the only one that its backups have, or if the VM
// is locked.
func (d Definition) spares(disk string) error {
	if disk != "" && len(d.Disks) == 1 && d.Disks[0].Name == disk {
		return fmt.Errorf("%w: disk %q is the only one of VM %q: delete the VM", ErrInvalid, disk, d.Name)
	}
	if saved := d.BackedUp(); len(saved) == 1 && saved[0].Name == disk {
		return fmt.Errorf("%w: disk %q is the only one that backups of VM %q have: first run duet vm set %[3]s no_backup=", ErrInvalid, disk, d.Name)
	}
	return d.MayLose(disk)
}

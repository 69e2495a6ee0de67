package volume

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/duet-ft/duet/ftlink/persist"
	"github.com/duet-ft/duet/hvd/iscsi"
)

const (
	spoolMagic = "DUETSPOL"
	// The record has a list of extents from spoolListAt up to its checksum.
	spoolListAt  = 64
	spoolExtents = (recordLen - 4 - spoolListAt) / 8
	// spareShare is the part of a spool's size that a thin pool must have beyond it.
	spareShare = 8
)

var errPlanning = errors.New("the spool is being prepared already: see duet job list")

// Spool is the space that the owner has planned for the scratch areas of backups. It is free space
// that has been written, so that a thin pool has given it. Disks take it last, and it shrinks then.
type Spool struct {
	// Planned is the size that the owner has asked for, and Given what is left of it, in bytes.
	Planned, Given uint64
	// RefusedVM names the backup whose write the target has refused since the last plan, if any.
	RefusedVM string
	RefusedAt time.Time

	extents []Extent // in the order of their blocks
}

func (s Spool) encode(blockSize int) []byte {
	b, le, unit := make([]byte, blockSize), binary.LittleEndian, alignment/uint64(blockSize)
	copy(b, spoolMagic)
	le.PutUint64(b[8:], s.Planned)
	if s.RefusedVM != "" {
		le.PutUint64(b[16:], uint64(s.RefusedAt.Unix()))
		copy(b[24:spoolListAt], s.RefusedVM)
	}
	// Forgetting extents is safe: the spool is then smaller than planned, which the status says.
	for i, e := range s.extents[:min(len(s.extents), spoolExtents)] {
		le.PutUint32(b[spoolListAt+8*i:], uint32(e.FirstLBA/unit))
		le.PutUint32(b[spoolListAt+8*i+4:], uint32(e.Blocks/unit))
	}
	seal(b)
	return b
}

// decodeSpool takes a damaged record for that of a volume without a plan.
func decodeSpool(b []byte) (s Spool) {
	if !sealed(b, spoolMagic) {
		return s
	}
	le, unit := binary.LittleEndian, alignment/uint64(len(b))
	s.Planned = le.Uint64(b[8:])
	if vm, _, _ := bytes.Cut(b[24:spoolListAt], []byte{0}); len(vm) > 0 {
		s.RefusedVM, s.RefusedAt = string(vm), time.Unix(int64(le.Uint64(b[16:])), 0).UTC()
	}
	for i := range spoolExtents {
		first, n := uint64(le.Uint32(b[spoolListAt+8*i:])), uint64(le.Uint32(b[spoolListAt+8*i+4:]))
		if n > 0 {
			s.extents, s.Given = append(s.extents, Extent{first * unit, n * unit}), s.Given+n*alignment
		}
	}
	return s
}

// Spool reads the plan.
func (v *Volume) Spool(ctx context.Context) (Spool, error) {
	_, bs := v.b.Capacity()
	b := make([]byte, bs)
	err := v.b.Read(ctx, v.lba(spoolAt), b)
	if errors.Is(err, iscsi.ErrMedium) { // A bad sector here must not stop all updates.
		return Spool{}, nil
	}
	return decodeSpool(b), err
}

// keepSpool takes from the spool what disks have by now, and stores it if it isn't as it was. That
// is written before the definitions, so a crash never leaves a spool with more than it has.
func (v *Volume) keepSpool(u *update, was Spool) {
	disks := u.definitions
	disks.drafts = slices.DeleteFunc(slices.Clone(u.drafts), Draft.IsScratch)
	u.spool.extents = within(u.spool.extents, (&update{definitions: disks, volume: u.volume, table: u.table}).free())
	if now := u.spool.encode(u.table.blockSize); !bytes.Equal(now, was.encode(u.table.blockSize)) {
		u.write(v.lba(spoolAt), now)
	}
}

// unplanned returns the gaps outside of the spool.
func (u *update) unplanned() []Extent { return without(u.free(), u.spool.extents) }

// last returns the last n blocks of a list, or all of it.
func last(list []Extent, n uint64) []Extent {
	return cut(list, blocksOf(list)-min(n, blocksOf(list)), n)
}

// ReservePlan allocates the draft that gives the spool a size in bytes, which FillPlan then does.
// The draft has what the spool lacks, or what it has too much. The spool lies at the volume's end,
// where it is least in the way of disks.
func (v *Volume) ReservePlan(ctx context.Context, d Draft, n uint64) (Draft, error) {
	err := v.update(ctx, func(u *update) error {
		switch {
		case !v.extentsAllowed():
			return ErrOldFormat
		case slices.ContainsFunc(u.drafts, func(other Draft) bool { return other.Job == planJob }):
			return errPlanning
		}
		bs, has, gaps := uint64(u.table.blockSize), blocksOf(u.spool.extents), u.unplanned()
		if most := (has + blocksOf(gaps)) * bs; n > most {
			return fmt.Errorf("%w: the spool can have %s at most", ErrFull, size(most))
		}
		want := roundUp(n, alignment) / bs
		area := within(cut(u.spool.extents, 0, has-min(has, want)), u.free())
		if want > has {
			spare := uint64(0)
			if v.thin() != nil { // Drop gives it back, so the pool isn't full afterwards.
				spare = roundUp(n/spareShare, alignment) / bs
			}
			area = last(gaps, want-has+spare)
			d.blank = area
		}
		d.Job, d.Extents = planJob, areas{scratchName: area}
		return u.addDraft(&d)
	})
	return d, err
}

// FillPlan writes the draft of ReservePlan with data that no pool can compress, and then makes n
// the spool's size. b is the volume as long as the draft is the caller's, who drops it afterwards.
func (v *Volume) FillPlan(ctx context.Context, b Blocks, d Draft, n uint64, progress func(done, total int64)) error {
	if written, err := writeNoise(ctx, b, d.blank, progress); err != nil {
		if Refused(err) {
			v.giveBack(ctx, b, cut(d.blank, 0, written))
		}
		return err
	}
	return v.update(ctx, func(u *update) error {
		if u.draft(d) < 0 {
			return ErrDraftLost
		}
		n := roundUp(n, alignment)
		want := n / uint64(u.table.blockSize)
		kept := last(u.spool.extents, want)
		u.spool = Spool{Planned: n, extents: merge(kept, last(d.blank, want-blocksOf(kept)))}
		return nil
	})
}

// writeNoise fills extents durably. It returns how many of their blocks the target took.
func writeNoise(ctx context.Context, b Blocks, list []Extent, progress func(done, total int64)) (written uint64, err error) {
	_, blockSize := b.Capacity()
	bs, total, noise := uint64(blockSize), blocksOf(list), make([]byte, alignment)
	for written < total && err == nil {
		from := written
		err = persist.Write(ctx, b, func() error {
			for written = from; written < min(total, from+flushPart/bs); written += alignment / bs {
				_, _ = rand.Read(noise) // It never fails.
				if err := b.Write(ctx, cut(list, written, 1)[0].FirstLBA, noise); err != nil {
					return err
				}
			}
			return nil
		})
		progress(int64(written*bs), int64(total*bs))
	}
	return written, err
}

// Refused reports whether the target has rejected a write, as it does when its pool is full. Few
// targets name that cause.
func Refused(err error) bool { return errors.Is(err, iscsi.ErrFull) || declined(err) }

// giveBack returns extents to a full pool as far as the target can, without an update, which that
// pool may refuse too. Without UNMAP, zeros do it on a pool that compresses.
func (v *Volume) giveBack(ctx context.Context, b Blocks, list []Extent) {
	if t, ok := b.(thin); ok && t.Thin() {
		_ = v.unmap(ctx, t, list)
	} else if d, err := OpenExtents(b, list); err == nil {
		_ = Zero(ctx, d, nil)
	}
}

// GiveBack returns a scratch area to a pool that has refused a write to it. RefuseSpool follows.
func (v *Volume) GiveBack(ctx context.Context, b Blocks, d Draft) {
	v.giveBack(ctx, b, d.Extents[scratchName])
}

// RefuseSpool records that the target has refused a write to a scratch area. The spool loses that
// area, and ReserveSpool fails until the next plan.
func (v *Volume) RefuseSpool(ctx context.Context, d Draft, at time.Time) error {
	return v.update(ctx, func(u *update) error {
		u.spool.RefusedVM, u.spool.RefusedAt = d.VM, at
		u.spool.extents = without(u.spool.extents, d.Extents[scratchName])
		return nil
	})
}

// OnCrowded has f called for a scratch area that is in the way of a disk. f ends the job that has
// it, on either host, and returns when the draft is dropped. Set it before use.
func (v *Volume) OnCrowded(f func(context.Context, Draft)) { v.endScratch = f }

// updateFirst is update for a change that allocates disks, for which scratch areas make room.
func (v *Volume) updateFirst(ctx context.Context, change func(*update) error) error {
	for tries := 1; ; tries++ {
		err := v.update(ctx, change)
		if !errors.Is(err, ErrFull) || v.endScratch == nil || tries > maxDrafts {
			return err
		}
		scratch, still := v.tryWithoutScratch(ctx, change)
		if still != nil {
			return still
		}
		if len(scratch) == 0 { // Its backup has ended meanwhile.
			continue
		}
		d := slices.MaxFunc(scratch, func(a, b Draft) int { return cmp.Compare(v.Bytes(a), v.Bytes(b)) })
		v.endScratch(ctx, d)
		if has, e := v.HasDraft(ctx, d); has || e != nil {
			return fmt.Errorf("%w: a %s job holds %s of it, and its host doesn't end that: see duet job list, and try again in a minute",
				ErrFull, d.Job, size(v.Bytes(d)))
		}
	}
}

// tryWithoutScratch returns the scratch areas, and the error that a change would have without
// them. It changes nothing.
func (v *Volume) tryWithoutScratch(ctx context.Context, change func(*update) error) (scratch []Draft, err error) {
	now, t, err := v.state(ctx)
	if err != nil {
		return nil, err
	}
	scratch = slices.DeleteFunc(slices.Clone(now.drafts), func(d Draft) bool { return !d.IsScratch() })
	now.drafts = slices.DeleteFunc(now.drafts, Draft.IsScratch)
	return scratch, change(&update{definitions: now, volume: v.id, arbiterLBA: v.ArbiterLBA, table: t})
}

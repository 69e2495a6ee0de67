package volume

import (
	"bytes"
	"context"
	"time"

	"github.com/duet-ft/duet/ftlink/persist"
	"github.com/duet-ft/duet/hvd/iscsi"
)

const (
	// zeroPart is how many bytes a target is told to zero at a time, so that there is progress to
	// tell, and a hold to look at.
	zeroPart = flushPart
	// thinFlush is how many bytes are zeroed by unmapping between two flushes, which then have
	// only the target's allocation tables to write.
	thinFlush = 64 * discardPart
	// thinTrial is how many bytes that is tried on.
	thinTrial = 1 << 20
)

// thinZeroer is a volume that may zero blocks by unmapping them.
type thinZeroer interface {
	CanZeroThin() bool
	ZeroThin(ctx context.Context, lba, n uint64) error
}

var _ thinZeroer = (*iscsi.Session)(nil)

// Zero fills a disk with zeros: by unmapping on a thin volume where that gives zeros, by the target
// itself where the volume can tell it to, else by writing where it doesn't hold zeros. progress, if
// not nil, is told the bytes that are done.
func Zero(ctx context.Context, d *DiskIO, progress func(done, total int64)) error {
	if _, ok := d.b.(zeroer); !ok {
		_, err := CopyImage(ctx, d, nil, 0, false, progress)
		return err
	}
	bs, at := uint64(d.blockSize), uint64(0)
	advance := func(blocks uint64) {
		if at += blocks; progress != nil {
			progress(int64(at*bs), int64(d.blocks()*bs))
		}
	}
	thin, err := d.zeroesThin(ctx)
	for thin && err == nil && at < d.blocks() {
		n := min(d.blocks()-at, thinFlush/bs)
		if err = d.zeroThin(ctx, at, n); err == nil {
			advance(n)
		}
	}
	if err != nil && !declined(err) {
		return err
	}
	for at < d.blocks() {
		n := min(d.blocks()-at, zeroPart/bs)
		w := &window{d: d}
		err := w.durably(ctx, func() error { return w.write(ctx, at*bs/SectorSize, int(n*bs), nil) })
		if err != nil {
			return err
		}
		advance(n)
	}
	return nil
}

// zeroesThin tries on the disk's first blocks whether unmapping gives zeros. Linux's target can be
// set to promise that for a device that ignores a discard, or a part of its allocation unit. So the
// trial is in two commands, of which neither covers a whole unit.
func (d *DiskIO) zeroesThin(ctx context.Context) (bool, error) {
	t, ok := d.b.(thinZeroer)
	if !ok || !t.CanZeroThin() {
		return false, nil
	}
	n := min(d.blocks(), thinTrial/uint64(d.blockSize))
	p := bytes.Repeat([]byte{0xd5}, int(n)*d.blockSize)
	for _, step := range []func() error{
		func() error { return d.Persist(ctx, 0, p) },
		func() error { return t.ZeroThin(ctx, d.Extent().FirstLBA, 1) },
		func() error { return d.zeroThin(ctx, 1, n-1) },
		func() error { return d.Read(ctx, 0, p) },
	} {
		if err := step(); err != nil {
			return false, err
		}
	}
	return isZero(p), nil
}

// zeroThin zeroes n of the disk's blocks by unmapping, and makes that durable. When ctx ends, the
// command under way and a flush get a little longer: the next job skips zeros that it finds, and a
// command that is given up may land on what that job writes.
func (d *DiskIO) zeroThin(ctx context.Context, first, n uint64) error {
	grace, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(abandonLimit, cancel) })()
	part := discardPart / uint64(d.blockSize)
	err := persist.Write(grace, d, func() (err error) {
		for at := uint64(0); at < n && err == nil && ctx.Err() == nil; at += part {
			err = d.each(first+at, min(n-at, part), func(lba, n uint64) error { return d.b.(thinZeroer).ZeroThin(grace, lba, n) })
		}
		return err
	})
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return err
}

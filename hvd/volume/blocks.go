package volume

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/duet-ft/duet/ftlink/persist"
	"github.com/duet-ft/duet/hvd/iscsi"
)

// Blocks is a volume of blocks that several hosts share. *iscsi.Session is one,
// and defines what the methods mean.
type Blocks interface {
	Read(ctx context.Context, lba uint64, p []byte) error
	Write(ctx context.Context, lba uint64, p []byte) error
	Sync(ctx context.Context) error
	CompareAndWrite(ctx context.Context, lba uint64, old, new []byte) (swapped bool, err error)
	Capacity() (blocks uint64, blockSize int)
	// Measure asks for the size that Capacity returns from then on: a volume may grow without a word.
	Measure(ctx context.Context) error
}

var _ Blocks = (*iscsi.Session)(nil)

var (
	// ErrNotDuet says that the volume isn't formatted for Duet.
	ErrNotDuet = errors.New("volume is not formatted for Duet")
	// ErrFormatted says that the volume is formatted for Duet already.
	ErrFormatted = errors.New("volume is formatted for Duet already")
	// ErrForeign says that the volume holds somebody's data.
	ErrForeign = errors.New("it is never overwritten. Use an empty volume, or fill this one with zeros on the storage system (blkdiscard -z, or dd if=/dev/zero)")
	// ErrDamaged says that a checksum on the volume is wrong.
	ErrDamaged = errors.New("damaged")
	// ErrExists says that there is a VM with that name (or slot, MAC, CID, UUID).
	ErrExists = errors.New("is taken")
	// ErrNotFound says that there is no such VM or disk.
	ErrNotFound = errors.New("not found")
	// ErrNotReady says that a disk can't be used (yet).
	ErrNotReady = errors.New("isn't ready")
	// ErrImage says that a disk image can't be used.
	ErrImage = errors.New("disk image")
	// ErrFull says that the volume has no room for a disk or a VM.
	ErrFull = errors.New("volume is full")
	// ErrInvalid says that a definition can't be used.
	ErrInvalid = errors.New("invalid VM definition")
	// ErrBusy says that another host is changing the definitions.
	ErrBusy = errors.New("VM definitions are being changed by another host")
	// ErrName says that a snapshot can't have a name.
	ErrName = errors.New("expected a name of 1 to 32 of a-z, 0-9 and '-'")
	// ErrOldFormat says that a change needs definitions of version 6: see Volume.AllowExtents.
	ErrOldFormat = errors.New("that needs a volume format which the other host's release may not read: update both hosts, and ask one of them")
	// ErrDrafted says that a draft is about to grow or replace a VM's disks.
	ErrDrafted = errors.New("a job is changing its disks")
	// ErrDraftLost says that a draft isn't the caller's any more.
	ErrDraftLost = errors.New("the other host took this one for dead, and has freed the space that was reserved")
	// ErrChanged says that a VM has other disks than a draft was reserved for.
	ErrChanged = errors.New("was changed meanwhile; try again")
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// recordLen is the length of the checksummed records of the layout: they fit a
// block of any size, so that a write of one can't be torn.
const recordLen = 512

// seal puts a record's checksum into its last four bytes.
func seal(b []byte) {
	binary.LittleEndian.PutUint32(b[recordLen-4:], crc32.Checksum(b[:recordLen-4], castagnoli))
}

// sealed checks magic and checksum of a record.
func sealed(b []byte, magic string) bool {
	return len(b) >= recordLen && string(b[:len(magic)]) == magic &&
		binary.LittleEndian.Uint32(b[recordLen-4:]) == crc32.Checksum(b[:recordLen-4], castagnoli)
}

// readBytes reads n bytes from a byte offset on, both multiples of the block
// size.
func readBytes(ctx context.Context, b Blocks, at, n uint64) ([]byte, error) {
	_, bs := b.Capacity()
	p := make([]byte, n)
	return p, b.Read(ctx, at/uint64(bs), p)
}

// writeDurably writes blocks, and returns once they are durable.
func writeDurably(ctx context.Context, b Blocks, lba uint64, p []byte) error {
	return persist.Write(ctx, b, func() error { return b.Write(ctx, lba, p) })
}

// roundUp rounds n up to a multiple of unit.
func roundUp(n, unit uint64) uint64 { return (n + unit - 1) / unit * unit }

func isZero(p []byte) bool {
	// Compared with itself, because bytes.Equal is vectorized.
	return len(p) == 0 || p[0] == 0 && bytes.Equal(p[1:], p[:len(p)-1])
}

// size is a number of bytes for people.
func size(n uint64) string {
	switch {
	case n >= 10<<30:
		return fmt.Sprintf("%d GiB", n>>30)
	case n >= 10<<20:
		return fmt.Sprintf("%d MiB", n>>20)
	}
	return fmt.Sprintf("%d bytes", n)
}

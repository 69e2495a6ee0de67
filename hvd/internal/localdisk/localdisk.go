// Package localdisk lists and opens a host's own disks, for a mirrored volume.
package localdisk

import (
	"io"

	"github.com/duet-ft/duet/hvd/api"
)

// Disks are a host's whole disks. Tests and the lab have their own.
type Disks interface {
	List() ([]api.LocalDisk, error)
	// Open opens a device of List for this caller alone. It refuses the boot disk.
	Open(device string) (Disk, error)
}

// Disk is a disk with a volatile write cache. Its methods may be called concurrently. Offsets and
// lengths are multiples of its block size; buffers need no alignment. If List has found
// it enlarged, the new space can be used at once.
type Disk interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	// WriteDurably is a write that has reached the medium when it returns. It flushes nothing else.
	WriteDurably(data []byte, off int64) error
	// Zero makes a range read as zeros. Like a write, it needs a flush.
	Zero(off, n int64) error
	Flush() error
}

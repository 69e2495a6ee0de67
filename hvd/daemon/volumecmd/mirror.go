package volumecmd

import (
	"context"
	"errors"
	"os"

	"github.com/duet-ft/duet/hvd/internal/mirror"
	"github.com/duet-ft/duet/hvd/internal/mirror/core"
	"github.com/duet-ft/duet/hvd/volume"
)

// mirrorDisk is the volume on one disk of a mirror. The file is open for reading only.
type mirrorDisk struct {
	*volume.File
	first, blocks uint64
	blockSize     int
}

func (d mirrorDisk) Capacity() (uint64, int) { return d.blocks, d.blockSize }

func (d mirrorDisk) Read(ctx context.Context, lba uint64, p []byte) error {
	return d.File.Read(ctx, d.first+lba, p)
}

// fileBlocks returns the volume in a file, which may be a disk of a mirror.
func fileBlocks(f *os.File, blockSize int, write bool) (volume.Blocks, error) {
	start := make([]byte, 2*core.HeaderBlock)
	_, _ = f.ReadAt(start, 0) // what can't be read is no header
	h, err := core.ParseHeader(start)
	switch {
	case err != nil:
		return volume.NewFile(f, blockSize)
	case write:
		return nil, errors.New("it is a disk of a mirror, and can only be read: the other disk would miss the change")
	case h.Partial:
		return nil, errors.New("it is a disk of a mirror whose resync is unfinished, so its data is unusable: use the other disk")
	}
	size := int64(h.BlockSize)
	file, err := volume.NewFile(f, int(size))
	return mirrorDisk{file, uint64(mirror.DataOffset / size), uint64((core.StoreOffset + h.Size - mirror.DataOffset) / size), int(size)}, err
}

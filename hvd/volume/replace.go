package volume

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/duet-ft/duet/hvd/diskimage"
)

// MayReplace fails with ErrImage if a disk holds data and the image shows no sign of being a disk.
// It returns a reader of the whole image. The caller holds the VM.
func (v *Volume) MayReplace(ctx context.Context, vm, disk string, image io.Reader) (io.Reader, error) {
	d, err := v.OpenDisk(ctx, vm, disk)
	if errors.Is(err, ErrNotReady) { // it is new, or its content was given up before
		return image, nil
	}
	if err != nil {
		return nil, err
	}
	whole := bufio.NewReaderSize(image, diskimage.HeaderSpan)
	head, err := whole.Peek(diskimage.HeaderSpan)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("the image was broken off: %w", err)
	}
	if diskimage.HasHeader(head) {
		return whole, nil
	}
	buf, total := make([]byte, copyChunk), d.Sectors()*SectorSize
	for at := uint64(0); at < total; at += copyChunk {
		p := buf[:min(copyChunk, total-at)]
		if err := d.Read(ctx, at/SectorSize, p); err != nil {
			return nil, err
		}
		if !isZero(p) {
			return nil, fmt.Errorf("%w shows no partition table, file system or volume header, so it doesn't replace the data on disk %s of VM %s: "+
				"import it into a new disk; or, if the file's own bytes are meant to be the disk, use disk import --as-is", ErrImage, disk, vm)
		}
	}
	return whole, nil
}

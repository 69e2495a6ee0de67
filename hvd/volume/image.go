package volume

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/duet-ft/duet/hvd/diskimage"
)

// CopyImage copies a raw disk image of n bytes onto the disk, which may be
// larger; the rest of it becomes zeros, too. Zeros of the image aren't written
// where the disk holds zeros already: with fresh, the caller vouches that it
// holds nothing else (a new volume); without it, the disk is read there.
// progress, if not nil, is told the bytes that are done. It returns the bytes
// that were written.
func CopyImage(ctx context.Context, d *DiskIO, image io.ReaderAt, n int64, fresh bool, progress func(done, total int64)) (written int64, err error) {
	if err := hasRoom(n, int64(d.Sectors())*SectorSize); err != nil {
		return 0, err
	}
	r := &counted{r: strings.NewReader("")}
	if n > 0 {
		ahead := newReadAhead(io.NewSectionReader(image, 0, n))
		defer ahead.close()
		r.r = ahead
	}
	written, err = copyStream(ctx, d, 0, r, fresh, progress)
	if err == nil && r.n < n {
		err = fmt.Errorf("image ends at byte %d of %d", r.n, n)
	}
	return written, err
}

// Takes says whether a disk of the VM's has room for an image of n bytes: ErrImage if it hasn't. A disk that isn't there has.
func (d Definition) Takes(disk string, n int64) error {
	i := d.find(disk)
	if i < 0 {
		return nil
	}
	if err := hasRoom(n, int64(d.Disks[i].SizeBytes)); err != nil {
		return fmt.Errorf("%w: make it larger first: duet disk grow %s %s %dM", err, d.Name, disk, (n+1<<20-1)>>20)
	}
	return nil
}

// TakesImage says whether a disk of the VM's can hold an image, by a look at the image's first bytes: ErrImage if it can't, with
// what to do. It returns what the image is, and what its owner should know of it.
func (d Definition) TakesImage(disk string, s diskimage.Sample) (what, note string, err error) {
	if s.Size == 0 || len(s.Head) == 0 {
		return "", "", fmt.Errorf("%w is empty", ErrImage)
	}
	k := diskimage.Look(s)
	if err := refused(k, disk == d.FirstDisk()); err != nil {
		return k.What, "", err
	}
	if err := d.Takes(disk, s.Size); err != nil {
		if s.FixedVHD() && d.Takes(disk, s.Size-diskimage.EndSize) == nil {
			err = fmt.Errorf("%w is a VHD file, which has %d bytes more than its disk: convert it first: qemu-img convert -f vpc -O raw FILE disk.raw", ErrImage, diskimage.EndSize)
		}
		return k.What, "", err
	}
	needs := s.Needs()
	if err := d.Takes(disk, needs); err != nil {
		return k.What, "", fmt.Errorf("%w (so much do its partitions take)", err)
	}
	if s.Size >= 0 && needs > s.Size {
		note = fmt.Sprintf("the image has %s, and its partitions take %s: if it was copied or downloaded, a part may be missing", size(uint64(s.Size)), size(uint64(needs)))
	}
	if k.Use == diskimage.Tape {
		note = fmt.Sprintf("disk %s gets %s as it is; if that isn't meant: %s", disk, k.What, k.Cure)
	}
	if k.Cure == diskimage.IntoDrive && disk != d.CD {
		note = fmt.Sprintf("the guest sees disk %s as a disk, and not as a CD; if that isn't meant, %s", disk, k.Cure)
	}
	return k.What, note, nil
}

// FirstDisk is the name of the disk that the VM starts from: the first one that isn't its CD. It is empty if there is none.
func (d Definition) FirstDisk() string {
	for _, k := range d.Disks {
		if k.Name != d.CD {
			return k.Name
		}
	}
	return ""
}

// refused says why a disk doesn't take an image of a kind: ErrImage, and what to do. VMs start from their first disk.
func refused(k diskimage.Kind, first bool) error {
	switch {
	case k.Use == diskimage.None:
		return fmt.Errorf("%w is %s, and not a raw disk: %s", ErrImage, k.What, k.Cure)
	case k.Use != diskimage.Disk && first:
		return fmt.Errorf("%w is %s, from which no VM starts: %s (a VM's further disks take it)", ErrImage, k.What, k.Cure)
	}
	return nil
}

func hasRoom(n, total int64) error {
	if n <= total {
		return nil
	}
	has, room := size(uint64(n)), size(uint64(total))
	if has == room { // they differ by less than is told
		has, room = fmt.Sprintf("%d bytes", n), fmt.Sprintf("%d bytes", total)
	}
	return fmt.Errorf("%w has %s, the virtual disk only %s", ErrImage, has, room)
}

// CopyStream is CopyImage for an image that comes as a stream, up to its end.
func CopyStream(ctx context.Context, d *DiskIO, image io.Reader, progress func(done, total int64)) (written int64, err error) {
	return CopyRest(ctx, d, 0, image, progress)
}

// CopyRest is CopyStream for the rest of an image, whose bytes before from the disk has already. from is a multiple of SectorSize, and not
// behind the disk's end: else ErrImage.
func CopyRest(ctx context.Context, d *DiskIO, from int64, rest io.Reader, progress func(done, total int64)) (written int64, err error) {
	if err := d.hasPlace(from); err != nil {
		return 0, err
	}
	return copyStream(ctx, d, from, &counted{r: rest}, false, progress)
}

// counted counts the bytes that were read, and tells the end of a stream from
// one that was broken off, which a request's body calls ErrUnexpectedEOF.
type counted struct {
	r   io.Reader
	n   int64
	end bool // the stream's proper end was read
}

func (c *counted) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	c.n += int64(n)
	c.end = c.end || errors.Is(err, io.EOF)
	return n, err
}

// ImageHead is how many bytes of an image CheckRaw looks at.
const ImageHead = diskimage.HeadSize

// CheckRaw refuses a file whose bytes are no disk, such as a disk in another format, by its first ImageHead bytes, or fewer if it has no more.
func CheckRaw(head []byte) error {
	if len(head) == 0 {
		return fmt.Errorf("%w is empty", ErrImage)
	}
	return refused(diskimage.Look(diskimage.Sample{Head: head, Size: -1}), false)
}

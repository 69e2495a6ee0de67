package volume

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
)

// Resumable fails with ErrImage unless a disk of the VM's holds a part of an image. The importer vouches for the bytes that it
// doesn't send, by their sums: they may be a deleted disk's.
func (d Definition) Resumable(disk string) error {
	if i := d.find(disk); i < 0 || d.Disks[i].State != DiskPartial {
		return fmt.Errorf("%w has to be sent as a whole: no import onto disk %s of VM %s was broken off", ErrImage, disk, d.Name)
	}
	return nil
}

// hasPlace fails with ErrImage for a byte at which no sector of the disk begins or ends.
func (d *DiskIO) hasPlace(at int64) error {
	if total := int64(d.Sectors()) * SectorSize; at < 0 || at > total || at%SectorSize != 0 {
		return fmt.Errorf("%w has no sector at byte %d: expected a multiple of %d, up to %d", ErrImage, at, SectorSize, total)
	}
	return nil
}

// Sum returns the SHA-256 of n bytes of the disk, in hex, or of the bytes up to its end if those are fewer. from and n are multiples of
// SectorSize, and from isn't behind the disk's end: else ErrImage.
func (d *DiskIO) Sum(ctx context.Context, from, n int64) (string, error) {
	end := min(from+n, int64(d.Sectors())*SectorSize)
	for _, at := range []int64{from, end} {
		if err := d.hasPlace(at); err != nil {
			return "", err
		}
	}
	h, buf := sha256.New(), make([]byte, copyChunk)
	for at := from; at < end; at += copyChunk {
		p := buf[:min(copyChunk, end-at)]
		if err := d.Read(ctx, uint64(at/SectorSize), p); err != nil {
			return "", err
		}
		h.Write(p)
	}
	return hex.EncodeToString(h.Sum(nil)), nil
}

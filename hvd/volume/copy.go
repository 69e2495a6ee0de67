package volume

import (
	"context"
	"fmt"
	"io"
)

// copyChunk is the unit in which an image is copied, zeroPiece that in which zeros are looked for.
const (
	copyChunk = 1 << 20
	zeroPiece = 64 << 10
)

// copyStream copies an image onto the disk from byte at on, fills the rest of the disk with zeros,
// and makes both durable. fresh says that the disk holds only zeros.
func copyStream(ctx context.Context, d *DiskIO, at int64, image *counted, fresh bool, progress func(done, total int64)) (written int64, err error) {
	total := int64(d.Sectors()) * SectorSize
	buf := make([]byte, copyChunk)
	ended := false
	more := func() bool { return at < total && !(ended && fresh) }
	w := &window{d: d, kept: make([]byte, 0, min(flushPart+copyChunk, total-at))}
	fill := func() (err error) {
		defer func() { written += int64(w.bytes) }()
		for ; more() && !w.full(); at += copyChunk {
			p, n := buf[:min(copyChunk, total-at)], 0
			if !ended {
				n, err = io.ReadFull(image, p)
				if ended = image.end && n < len(p); err != nil && !ended {
					return fmt.Errorf("image: %w", err)
				}
			}
			clear(p[n:])
			if err := w.copyPieces(ctx, at, p, fresh); err != nil {
				return err
			}
			if progress != nil {
				progress(at+int64(len(p)), total)
			}
		}
		return nil
	}
	for more() {
		if err := w.durably(ctx, fill); err != nil {
			return written, err
		}
	}
	if !ended {
		if _, err := io.ReadFull(image, buf[:1]); err == nil {
			return written, fmt.Errorf("%w is larger than the virtual disk, which has %s: make it larger, and import the image again", ErrImage, size(uint64(total)))
		} else if !image.end {
			return written, fmt.Errorf("image: %w", err)
		}
	}
	return written, nil
}

// copyPieces writes a chunk, except for zeros that the disk holds already.
func (w *window) copyPieces(ctx context.Context, at int64, p []byte, fresh bool) error {
	for i := 0; i < len(p); {
		// a run of pieces that are all zeros, or all not
		zero := isZero(p[i:min(i+zeroPiece, len(p))])
		end := min(i+zeroPiece, len(p))
		for end < len(p) && isZero(p[end:min(end+zeroPiece, len(p))]) == zero {
			end = min(end+zeroPiece, len(p))
		}
		sector, n, data := uint64(at+int64(i))/SectorSize, end-i, p[i:end]
		i = end
		if zero && fresh {
			continue
		}
		if zero {
			w.old, data = append(w.old[:0], data...), nil
			if err := w.d.Read(ctx, sector, w.old); err != nil {
				return err
			}
			if isZero(w.old) {
				continue
			}
		}
		if err := w.write(ctx, sector, n, data); err != nil {
			return err
		}
	}
	return nil
}

package vmimport

import (
	"bytes"
	"context"
	"hash/maphash"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/diskimage"
	"github.com/duet-ft/duet/hvd/diskimage/formats"
	"github.com/duet-ft/duet/hvd/diskimage/pieces"
)

// report counts the bytes of the base and of the changes as one share of the image.
func (s *source) report(changed int64) {
	done := s.n
	if s.layered != nil {
		done = int64(float64(s.about) * (float64(s.n+changed) / float64(s.about+s.layered.ChangeBytes)))
	}
	s.count(done, s.about)
}

// sweep is Read for an image that is read out of order. report gets the bytes that are done.
func (s *source) sweep(read func(diskimage.Put) error, put diskimage.Put, report func(done int64)) (err error) {
	defer func() {
		if slip := recover(); slip != nil {
			err = pieces.Damaged("%v", slip)
		}
	}()
	var done int64
	var refused error
	err = read(func(at, n int64, data []byte) error {
		if refused = s.ctx.Err(); refused == nil {
			refused = put(at, n, data)
		}
		done += n
		report(done)
		return refused
	})
	if own := err; own != nil && refused == nil {
		s.err.Store(&own)
	}
	return err
}

// changes is the Changes of the source's diskimage.Layered.
func (s *source) changes(put diskimage.Put) error {
	err := s.sweep(s.layered.Changes, put, s.report)
	if err == nil {
		s.report(s.layered.ChangeBytes)
	}
	return err
}

// holdsUnordered reports whether a disk holds an image that is too costly to read in order.
func (im Import) holdsUnordered(ctx context.Context, d api.Disk, image *formats.Image) (bool, error) {
	in := &source{ctx: ctx}
	defer im.watch(in, d.Name, comparing)()
	want := sectorSum{seed: maphash.MakeSeed()}
	has := want
	if err := in.sweep(image.Unordered, want.add, func(done int64) { in.count(done, image.Size) }); err != nil {
		return false, err
	}
	err := im.Host.Export(ctx, d.VM, d.Name, &has)
	return has.sum == want.sum, err
}

// sectorSum is a checksum of a disk that doesn't depend on the order in which its sectors arrive.
// The seed is random, so no content can be made to collide.
type sectorSum struct {
	seed maphash.Seed
	sum  uint64
	next int64 // the byte that Write continues at
}

var zeroSector [512]byte

func (s *sectorSum) add(at, _ int64, data []byte) error {
	const size = len(zeroSector)
	for ; len(data) >= size; at, data = at+int64(size), data[size:] {
		if !bytes.Equal(data[:size], zeroSector[:]) {
			s.sum += maphash.Comparable(s.seed, [2]uint64{uint64(at), maphash.Bytes(s.seed, data[:size])})
		}
	}
	return nil
}

// Write adds whole sectors, in order.
func (s *sectorSum) Write(p []byte) (int, error) {
	err := s.add(s.next, int64(len(p)), p)
	s.next += int64(len(p))
	return len(p), err
}

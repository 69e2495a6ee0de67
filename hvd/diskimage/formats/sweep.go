package formats

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"math/bits"
	"slices"

	"github.com/duet-ft/duet/hvd/diskimage"
	"github.com/duet-ft/duet/hvd/diskimage/pieces"
)

const (
	// maxRun is the size of the longest run, in bytes.
	maxRun = 256 << 10
	// atBits is how many bits of run.source hold the offset in the file.
	atBits = 48
	// packedCost is how many runs take as much memory as a compressed piece does.
	packedCost = 16
)

// limits bound the memory of a sweep, whatever the disk's size and however many snapshots it has.
type limits struct {
	// runs is how many are sorted at a time. A layer with more has its tables read again.
	runs int
	// units is how many bits the bitmap has. A larger disk is swept region by region, and each region
	// may cost another pass over the snapshots' files.
	units int64
}

// usualLimits take 128 MiB each. The bitmap covers 4 TiB in SEsparse, and 512 GiB in vmfsSparse.
var usualLimits = limits{runs: 8 << 20, units: 1 << 30}

// run is a range of a disk whose bytes follow each other in a file. A snapshot has millions.
type run struct {
	source uint64 // the file's number, and below it the offset in the file
	target uint64 // the first sector on the disk, and in the low 16 bits the number of sectors
}

func (r run) at() int64    { return int64(r.source & (1<<atBits - 1)) }
func (r run) start() int64 { return int64(r.target>>16) * sector }
func (r run) size() int64  { return int64(r.target&0xffff) * sector }

// region is a range of a disk that is being swept.
type region struct {
	*stack
	from, to int64
	put      diskimage.Put
	done     []uint64 // a bit for each unit that put has received

	list    []run
	packed  map[run]pieces.Piece // the runs that are parts of compressed pieces
	ceiling uint64               // the source from which on runs are left for the next pass
}

// sweep passes what some layers hold to put. It goes from the newest to the oldest, so that what a
// snapshot hides is neither fetched nor written.
func (s *stack) sweep(layers []*layer, put diskimage.Put) error {
	size, runs := layers[0].end, 0
	for _, l := range layers {
		runs += l.runs + int(l.bytes/maxRun)
	}
	r := &region{stack: s, put: put, list: make([]run, 0, min(runs, s.runs)), packed: map[run]pieces.Piece{}}
	r.done = make([]uint64, min(size/s.unit, s.units)/64+1)
	for ; r.from < size; r.from = r.to {
		r.to = min(size, r.from+s.units*s.unit)
		clear(r.done)
		for _, l := range layers {
			for more := true; more; more = r.ceiling != noCeiling {
				if err := r.pass(l); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

const noCeiling = 1<<64 - 1

// pass lists the runs of a layer that are still missing, as many as fit, and reads them.
func (r *region) pass(l *layer) error {
	r.list, r.ceiling = r.list[:0], noCeiling
	clear(r.packed)
	err := l.walk(r.from, min(r.to, l.end), func(p pieces.Piece) error {
		for off := r.next(max(p.Start, r.from), p.End, false); off < p.End; off = r.next(off, p.End, false) {
			end := r.next(off, min(p.End, off+maxRun), true)
			if p.In != nil {
				r.add(l, p, off, end)
			} else if err := r.emit(off, end-off, nil); err != nil {
				return err
			}
			off = end
		}
		return nil
	})
	if err != nil {
		return err
	}
	r.sort()
	return r.read(l)
}

// next returns the first byte from off on that is done, or that isn't; end if there is none before.
func (r *region) next(off, end int64, done bool) int64 {
	for off < end {
		n := (off - r.from) / r.unit
		word := r.done[n/64]
		if !done {
			word = ^word
		}
		if word >>= n % 64; word != 0 {
			return min(end, off+int64(bits.TrailingZeros64(word))*r.unit)
		}
		off += (64 - n%64) * r.unit
	}
	return end
}

func (r *region) emit(start, size int64, data []byte) error {
	for n := (start - r.from) / r.unit; r.from+n*r.unit < start+size; n++ {
		r.done[n/64] |= 1 << (n % 64)
	}
	return r.put(start, size, data)
}

// add lists a range of a piece. If the list is full, it keeps the runs that come first in the files.
func (r *region) add(l *layer, p pieces.Piece, start, end int64) {
	add := run{uint64(l.number(p.In))<<atBits | uint64(p.At), uint64(start/sector)<<16 | uint64((end-start)/sector)}
	if p.Unpack == nil {
		add.source += uint64(start - p.Start)
	}
	if add.source >= r.ceiling {
		return
	}
	if p.Unpack != nil {
		r.packed[add] = p
	} else if n := len(r.list); n > 0 {
		last := &r.list[n-1]
		follows := last.source+uint64(last.size()) == add.source && last.start()+last.size() == start
		if follows && last.size()+add.size() <= maxRun && r.packed[*last].Unpack == nil {
			last.target += add.target & 0xffff
			return
		}
	}
	r.list = append(r.list, add)
	if len(r.list)+packedCost*len(r.packed) < r.runs || len(r.list) < 2 {
		return
	}
	r.sort()
	kept := len(r.list) * 3 / 4
	for _, dropped := range r.list[kept:] {
		delete(r.packed, dropped)
	}
	r.list, r.ceiling = r.list[:kept], r.list[kept].source
}

func (r *region) sort() {
	slices.SortFunc(r.list, func(a, b run) int { return cmp.Compare(a.source, b.source) })
}

// read passes the listed runs to put.
func (r *region) read(l *layer) error {
	place := func(i int) (pieces.File, int64, int64) {
		run := r.list[i]
		return l.files[run.source>>atBits], run.at(), max(run.size(), r.packed[run].Packed)
	}
	buf, unpacked, holds := make([]byte, maxRun), []byte(nil), int64(-1)
	return inFileOrder(len(r.list), place, func(i int) (err error) {
		run := r.list[i]
		data := buf[:run.size()]
		if p := r.packed[run]; p.Unpack != nil {
			if holds != p.Start {
				unpacked, holds = slices.Grow(unpacked[:0], int(p.Packed))[:p.Packed], p.Start
				err = p.Unpack(unpacked)
			}
			data = unpacked[run.start()-p.Start:][:run.size()]
		} else {
			var n int
			n, err = l.files[run.source>>atBits].ReadAt(data, run.at())
			clear(data[n:])
			if errors.Is(err, io.EOF) { // Disk.Find allows that only of a short piece.
				err = nil
			}
		}
		if err != nil {
			return fmt.Errorf("read byte %d of the disk: %w", run.start(), err)
		}
		return r.emit(run.start(), run.size(), data)
	})
}

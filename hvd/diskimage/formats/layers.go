package formats

import (
	"cmp"
	"io"
	"slices"

	"github.com/duet-ft/duet/hvd/diskimage"
	"github.com/duet-ft/duet/hvd/diskimage/pieces"
)

const (
	sector = 512
	// maxSpans is how many tables are sorted at a time: those of 512 GiB in vmfsSparse, in 14 MiB.
	maxSpans = 1 << 18
	// tableSlack is how far pieces.Table may read behind a table, in bytes.
	tableSlack = 8 << 10
	// A base is read in the disk's order if its file has at most one seek in so many bytes.
	bytesPerSeek = 16 << 20
)

// layer is a far disk's base, or one of its snapshots.
type layer struct {
	*pieces.Disk
	end    int64 // of what the guest can see of it: a layer above may be smaller
	isBase bool
	files  []pieces.File
	index  map[pieces.File]int // into files

	bytes int64 // of the pieces that walk visits
	runs  int   // ranges of those that are contiguous both on the disk and in a file
	seeks int64 // that reading it in the disk's order takes
}

// stack is what a check of a far disk's tables has found.
type stack struct {
	layers []*layer // the newest first
	unit   int64    // the largest power of two that all pieces are aligned to, up to maxRun
	limits
}

// newStack checks all tables of a disk, each layer's in the order of its file.
func newStack(d *pieces.Disk) (*stack, error) {
	s, end, edges := &stack{limits: usualLimits}, d.Size(), int64(maxRun)
	for i, disk := range d.Layers() {
		end = min(end, disk.Size())
		l := &layer{Disk: disk, end: end, isBase: i == len(d.Layers())-1, index: map[pieces.File]int{}}
		edges |= end % sector
		var last pieces.Piece
		err := l.walk(0, end, func(p pieces.Piece) error {
			if edges |= p.Start; p.End < end {
				edges |= p.End
			}
			l.bytes += p.End - p.Start
			if p.In == nil {
				return nil
			}
			if p.At >= 1<<atBits || l.number(p.In) >= 1<<(64-atBits) {
				edges |= 1 // A run can't hold that, so the disk is read in order.
			}
			ahead := p.At - last.At
			if p.In != last.In || p.Start != last.End || ahead != last.End-last.Start {
				l.runs++
			}
			if p.In != last.In || p.Start < last.Start || ahead < 0 || ahead >= last.End-last.Start+leastFetched {
				l.seeks++
			}
			last = p
			return nil
		})
		if err != nil {
			return nil, err
		}
		s.layers = append(s.layers, l)
	}
	s.unit = edges & -edges
	return s, nil
}

func (l *layer) number(file pieces.File) int {
	if n := len(l.files); n > 0 && l.files[n-1] == file {
		return n - 1
	}
	n, ok := l.index[file]
	if !ok {
		n = len(l.files)
		l.files, l.index[file] = append(l.files, file), n
	}
	return n
}

// walk calls visit for the pieces in a range of the disk that the layer stores, or that hide its
// parent's by zeros. It cuts them to that range, but for a compressed piece's beginning.
func (l *layer) walk(from, to int64, visit func(pieces.Piece) error) error {
	type span struct {
		pieces.Span
		start int64
		file  int
	}
	read := func(s span) error {
		for off := s.start; off < s.End; {
			p, err := l.Find(off)
			if p.Unpack == nil {
				p.At, p.Start = p.At+off-p.Start, off
			}
			if p.End = min(p.End, s.End); err == nil && (p.In != nil || !p.Inherited && !l.isBase) {
				err = visit(p)
			}
			if err != nil {
				return err
			}
			off = p.End
		}
		return nil
	}
	var spans []span
	for from < to {
		for spans = spans[:0]; from < to && len(spans) < maxSpans; {
			s, err := l.Span(from)
			if s.End = min(s.End, to); err == nil && s.In == nil {
				err = read(span{Span: s, start: from})
			} else if err == nil {
				spans = append(spans, span{s, from, l.number(s.In)})
			}
			if err != nil {
				return err
			}
			from = s.End
		}
		slices.SortFunc(spans, func(a, b span) int { return cmp.Or(a.file-b.file, cmp.Compare(a.At, b.At)) })
		table := func(i int) (pieces.File, int64, int64) { return spans[i].In, spans[i].At, spans[i].Size + tableSlack }
		if err := inFileOrder(len(spans), table, func(i int) error { return read(spans[i]) }); err != nil {
			return err
		}
	}
	return nil
}

// scattered returns the layers that are too costly to read in the disk's order.
func (s *stack) scattered() []*layer {
	if s == nil || s.unit < sector {
		return nil
	}
	n := len(s.layers) - 1
	if base := s.layers[n]; base.seeks > 1+base.bytes/bytesPerSeek {
		n++
	}
	return s.layers[:n]
}

// Layered returns the disk as a base and changes, for which each file is read in its own order. It
// returns nil if Reader is as cheap, as it is for local files, and unless Check has passed.
func (im *Image) Layered() *diskimage.Layered {
	changed := im.stack.scattered()
	if len(changed) == 0 || len(im.checks) > 0 || im.failed != nil {
		return nil
	}
	head, base := min(im.Size, diskimage.HeaderSpan), im.stack.layers[len(im.stack.layers)-1]
	parts, end := []io.Reader{io.NewSectionReader(im.disk, 0, head)}, head
	if len(changed) < len(im.stack.layers) && base.end > head {
		parts, end = append(parts, io.NewSectionReader(base, head, base.end-head)), base.end
	}
	l := &diskimage.Layered{
		Base:    io.MultiReader(append(parts, io.LimitReader(zeros{}, im.Size-end))...),
		Changes: func(put diskimage.Put) error { return im.stack.sweep(changed, put) },
	}
	for _, c := range changed {
		l.ChangeBytes += c.bytes
	}
	l.ChangeBytes = min(l.ChangeBytes, im.Size)
	return l
}

// Unordered passes the whole disk to put, in any order and without overlaps. What it leaves out is
// zeros. It is for images whose Layered isn't nil.
func (im *Image) Unordered(put diskimage.Put) error { return im.stack.sweep(im.stack.layers, put) }

type zeros struct{}

// Read implements io.Reader.
func (zeros) Read(p []byte) (int, error) {
	clear(p)
	return len(p), nil
}

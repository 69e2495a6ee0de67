package formats

import (
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/duet-ft/duet/hvd/diskimage/ova"
	"github.com/duet-ft/duet/hvd/diskimage/pieces"
)

// Sizes of what is fetched of a far file at a time, in bytes, and how much of that is kept.
const (
	leastFetched = 64 << 10
	// MostFetched is the largest part.
	MostFetched = 2 << 20
	// partsAhead is how many parts are fetched before they are read.
	partsAhead = 8
	// A part that is fetched ahead has to outlast as many older and as many newer ones.
	keptBytes = 3 * partsAhead * MostFetched
	keptParts = 128
)

// Far makes files of what is on another computer, where each read takes a round trip. Formats read
// a little of a table, and then the data that it names: so the last parts are kept, and a part that
// follows another one is twice as large. All files of one Far share 48 MiB. It may be used
// concurrently.
type Far struct {
	// Ahead has parts fetched before they are read, by concurrent calls of a file's fetch. Without
	// it, one part is fetched at a time. Set it before the first read.
	Ahead bool

	mu       sync.Mutex
	parts    []*farPart // the one that was used last at the end
	kept     int64      // their bytes
	fetches  sync.WaitGroup
	fetching atomic.Int32
}

type farPart struct {
	of      *farFile
	at, end int64
	leads   bool // it belongs to a long sequential read, so its first use fetches further parts

	done chan struct{} // closed once b and err are set
	b    []byte
	err  error
}

type farFile struct {
	*Far
	size  int64
	fetch func(at int64, n int) ([]byte, error)
}

// File is one of size bytes. fetch returns n of them, which are all within the file.
func (f *Far) File(size int64, fetch func(at int64, n int) ([]byte, error)) pieces.File {
	return &farFile{f, size, fetch}
}

// Wait returns when no fetch runs any more. Nobody may read meanwhile.
func (f *Far) Wait() { f.fetches.Wait() }

// Size implements pieces.File.
func (f *farFile) Size() int64 { return f.size }

// ReadAt implements io.ReaderAt.
func (f *farFile) ReadAt(p []byte, off int64) (n int, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for n < len(p) {
		if off < 0 || off >= f.size {
			return n, io.EOF
		}
		part := f.cached(off)
		if part == nil {
			part = f.demand(off, int64(len(p)-n))
		}
		if part.leads {
			part.leads = false
			f.prefetch(part.end, part.end+partsAhead*MostFetched, true)
		}
		if <-part.done; part.err != nil {
			return n, part.err
		}
		k := copy(p[n:], part.b[off-part.at:])
		n, off = n+k, off+int64(k)
	}
	return n, nil
}

// cached returns the part that has a byte or is about to get it, or nil.
func (f *farFile) cached(off int64) *farPart {
	for i, p := range slices.Backward(f.parts) {
		if p.of != f || off < p.at || off >= p.end {
			continue
		}
		f.parts = slices.Delete(f.parts, i, i+1)
		select {
		case <-p.done:
			if p.err != nil { // The cause may have passed since.
				f.kept -= p.end - p.at
				return nil
			}
		default:
		}
		f.parts = append(f.parts, p)
		return p
	}
	return nil
}

// demand fetches the part from a byte on, where so many bytes are wanted.
func (f *farFile) demand(off, wanted int64) *farPart {
	n, follows := max(wanted, leastFetched), false
	for _, p := range f.parts {
		if p.of == f && p.end <= off && off-p.end < leastFetched {
			n, follows = max(n, 2*(p.end-p.at)), true
		}
	}
	p := f.add(off, off+n, follows && n >= MostFetched)
	if p.leads && f.Ahead {
		f.start(p)
	} else {
		p.get()
	}
	return p
}

// prefetch starts to fetch what is missing of a range.
func (f *farFile) prefetch(from, to int64, leads bool) {
	for f.Ahead && from >= 0 && from < min(to, f.size) && f.fetching.Load() < 2*partsAhead {
		p := f.cached(from)
		if p == nil {
			if leads { // A whole part keeps the following ones whole, too.
				p = f.add(from, from+MostFetched, true)
			} else {
				p = f.add(from, to, false)
			}
			f.start(p)
		}
		from = p.end
	}
}

// add makes room for a part, which ends where another one begins at the latest.
func (f *farFile) add(from, to int64, leads bool) *farPart {
	p := &farPart{of: f, at: from, end: min(to, from+MostFetched, f.size), leads: leads, done: make(chan struct{})}
	for _, other := range f.parts {
		if other.of == f && other.at > from {
			p.end = min(p.end, other.at)
		}
	}
	f.parts, f.kept = append(f.parts, p), f.kept+p.end-p.at
	for len(f.parts) > keptParts || f.kept > keptBytes {
		f.kept -= f.parts[0].end - f.parts[0].at
		f.parts = slices.Delete(f.parts, 0, 1)
	}
	return p
}

func (f *Far) start(p *farPart) {
	f.fetching.Add(1)
	f.fetches.Go(func() {
		defer f.fetching.Add(-1)
		p.get()
	})
}

func (p *farPart) get() {
	defer close(p.done)
	p.b, p.err = p.of.fetch(p.at, int(p.end-p.at))
	if p.err == nil && int64(len(p.b)) != p.end-p.at {
		p.err = errors.New("the file has changed while it was read")
	}
}

// farOf returns the far file that a file is, or is a part of from some byte on; nil if there is none.
func farOf(file io.ReaderAt) (_ *farFile, start int64) {
	for {
		switch f := file.(type) {
		case *farFile:
			return f, start
		case ova.File:
			file = f.File
		case *io.SectionReader:
			outer, at, _ := f.Outer()
			file, start = outer, start+at
		default:
			return nil, 0
		}
	}
}

func isFar(file ova.File) bool {
	f, _ := farOf(file)
	return f != nil
}

// maxGap is how many unneeded bytes are fetched to save a request. At 1 Gbit/s they take about as
// long as a request of 20 ms, of which four run at a time.
const maxGap = 512 << 10

// inFileOrder calls read for n places, which are sorted by file and offset. It has them fetched
// ahead, neighbours by one request.
func inFileOrder(n int, place func(i int) (in pieces.File, at, size int64), read func(i int) error) error {
	var ends []int // the index behind each request's places
	next := 0
	for i := range n {
		if len(ends) > 0 && ends[0] == i {
			ends = ends[1:]
		}
		for next < n && len(ends) < partsAhead {
			file, from, size := place(next)
			to := from + size
			for next++; next < n; next++ {
				in, at, size := place(next)
				if in != file || at-to > maxGap || at+size-from > MostFetched {
					break
				}
				to = max(to, at+size)
			}
			ends = append(ends, next)
			if f, start := farOf(file); f != nil {
				f.mu.Lock()
				f.prefetch(start+from, start+to, false)
				f.mu.Unlock()
			}
		}
		if err := read(i); err != nil {
			return err
		}
	}
	return nil
}

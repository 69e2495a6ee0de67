package formats

import (
	"errors"
	"io"
	"slices"
	"sync"

	"github.com/duet-ft/duet/hvd/diskimage/pieces"
)

// Sizes of what is fetched of a far file at a time, in bytes, and how many such parts are kept.
const (
	leastFetched = 64 << 10
	// MostFetched is the largest part.
	MostFetched = 2 << 20
	keptParts   = 8
)

// Far makes files of what is on another computer, where each read takes a round trip. Formats read a little of a table, and then the data that it
// names: so the last parts are kept, and a part that follows another one is twice as large. All files of one Far share that memory. It may be used
// concurrently, and fetches one part at a time.
type Far struct {
	mu    sync.Mutex
	parts []farPart // the one that was used last at the end
}

type farPart struct {
	of *farFile
	at int64
	b  []byte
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
		part, err := f.part(off, len(p)-n)
		if err != nil {
			return n, err
		}
		k := copy(p[n:], part.b[off-part.at:])
		n, off = n+k, off+int64(k)
	}
	return n, nil
}

// part returns one that has a byte, from which on so many are wanted.
func (f *farFile) part(off int64, wanted int) (farPart, error) {
	n := max(wanted, leastFetched)
	for i, p := range f.parts {
		switch behind := off - p.at - int64(len(p.b)); {
		case p.of != f || off < p.at:
		case behind < 0:
			f.parts = append(slices.Delete(f.parts, i, i+1), p)
			return p, nil
		case behind < leastFetched:
			n = max(n, 2*len(p.b))
		}
	}
	n = int(min(int64(n), MostFetched, f.size-off))
	b, err := f.fetch(off, n)
	if err == nil && len(b) != n {
		err = errors.New("the file has changed while it was read")
	}
	if err != nil {
		return farPart{}, err
	}
	if len(f.parts) == keptParts {
		f.parts = slices.Delete(f.parts, 0, 1)
	}
	f.parts = append(f.parts, farPart{f, off, b})
	return f.parts[len(f.parts)-1], nil
}

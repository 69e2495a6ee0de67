package vhdx

import (
	"errors"
	"hash/crc32"
	"io"

	"github.com/duet-ft/duet/hvd/diskimage/pieces"
)

// A file that was in use has a log of changes to its tables that may not have reached them. It is a ring of entries, each in whole pages:
// a header, a descriptor for each change, and behind them a page for each change that isn't zeros.
const (
	page = 4 * kib
	// maxLog is the size of the longest log that is read. Hyper-V's has 1 MiB.
	maxLog = 4 * mib
	// maxChanged is how many pages a log may change: all tables of a disk of 64 TiB have half as many.
	maxChanged = 1 << 18
	// maxZeroed is how often a log may make a page zeros: a descriptor of 32 bytes can name all of them, again and again.
	maxZeroed = 4 * maxChanged
	// maxOverlap is how many times the log's size its entries may claim. Only one that was torn lies over others.
	maxOverlap = 4
)

var errLog = errors.New("it was in use when it was copied, or its host failed, and its log can't be read: have it written back, and import it then: qemu-img check -r all FILE")

// changed is a file with the changes of its log.
type changed struct {
	pieces.File
	size  int64
	pages map[int64][]byte // by their numbers; nil: zeros

	zeroed uint64 // pages, each as often as it was named
}

// Size implements pieces.File.
func (c *changed) Size() int64 { return c.size }

// ReadAt implements io.ReaderAt.
func (c *changed) ReadAt(p []byte, off int64) (int, error) {
	n, err := c.File.ReadAt(p, off)
	if n < len(p) && !errors.Is(err, io.EOF) {
		return n, err
	}
	clear(p[n:])
	n = int(min(int64(len(p)), max(c.size-off, 0)))
	for at := off / page; at*page < off+int64(n); at++ {
		if b, ok := c.pages[at]; ok {
			start, end := max(at*page, off), min((at+1)*page, off+int64(n))
			part := p[start-off : end-off]
			clear(part)
			if b != nil {
				copy(part, b[start-at*page:])
			}
		}
	}
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

// entry is one of the log's, with all of its pages.
type entry struct {
	b        []byte
	number   uint64
	at, tail int64 // places in the log: its own, and that of the oldest entry which isn't written back for sure
}

// entries returns the valid entries of a log by their places; none if they claim much more room than it has.
func entries(log []byte, guid string) map[int64]entry {
	all := map[int64]entry{}
	room := maxOverlap * int64(len(log))
	for at := int64(0); at < int64(len(log)); at += page {
		h := log[at:]
		n := u32(h[8:])
		if string(h[:4]) != "loge" || string(h[32:48]) != guid || n < page || n%page != 0 || n > int64(len(log)) {
			continue
		}
		if room -= n; room < 0 {
			return nil
		}
		e := entry{b: make([]byte, n), number: u64(h[16:]), at: at, tail: u32(h[12:])}
		copy(e.b[copy(e.b, h):], log)
		sum := u32(e.b[4:])
		clear(e.b[4:8])
		if int64(crc32.Checksum(e.b, crc32.MakeTable(crc32.Castagnoli))) == sum {
			all[at] = e
		}
	}
	return all
}

// newest returns the run of entries that ends with the newest one, and begins with the one that it calls the oldest.
func newest(log []byte, guid string) []entry {
	all := entries(log, guid)
	behind := func(e entry) (entry, bool) {
		next, ok := all[(e.at+int64(len(e.b)))%int64(len(log))]
		return next, ok && next.number == e.number+1
	}
	inner := map[int64]bool{} // a run from one of these is a part of a longer one
	for _, e := range all {
		if next, ok := behind(e); ok {
			inner[next.at] = true
		}
	}
	var best []entry
	for at := int64(0); at < int64(len(log)); at += page {
		if inner[at] {
			continue
		}
		var run []entry
		used := 0
		for e, ok := all[at]; ok && used < len(log); e, ok = behind(e) {
			run = append(run, e)
			used += len(e.b)
		}
		if len(run) == 0 || len(best) > 0 && run[len(run)-1].number <= best[len(best)-1].number {
			continue
		}
		for i, e := range run {
			if e.at == run[len(run)-1].tail {
				best = run[i:]
				break
			}
		}
	}
	return best
}

// replay returns a file as its log says that it should be. h is its header.
func replay(file pieces.File, h []byte) (pieces.File, error) {
	n, at := u32(h[68:]), u64(h[72:])
	if n == 0 || n%page != 0 || n > maxLog || at > pieces.MaxSize {
		return nil, errLog
	}
	log := make([]byte, n)
	if _, err := file.ReadAt(log, int64(at)); err != nil {
		return nil, pieces.Damaged("its log: %v", err)
	}
	c := &changed{File: file, size: file.Size(), pages: map[int64][]byte{}}
	run := newest(log, string(h[48:64]))
	if len(run) == 0 {
		return nil, errLog
	}
	for _, e := range run {
		if err := c.apply(e); err != nil {
			return nil, err
		}
	}
	last := run[len(run)-1].b
	if whole := u64(last[48:]); whole > uint64(file.Size()) {
		return nil, pieces.Damaged("it had %d bytes, and has %d", whole, file.Size())
	}
	if size := u64(last[56:]); size <= pieces.MaxSize {
		c.size = max(c.size, int64(size))
	}
	return c, nil
}

// apply makes the changes of an entry.
func (c *changed) apply(e entry) error {
	count := u32(e.b[24:])
	data := (64 + 32*count + page - 1) / page * page
	if data > int64(len(e.b)) {
		return errLog
	}
	for i := range count {
		d := e.b[64+32*i:]
		at := u64(d[16:])
		if at%page != 0 || at > pieces.MaxSize || u64(d[24:]) != e.number {
			return errLog
		}
		first := int64(at / page)
		switch string(d[:4]) {
		case "zero":
			n := u64(d[8:]) / page
			if c.zeroed += n; n > maxChanged || c.zeroed > maxZeroed {
				return errLog
			}
			for k := range int64(n) {
				c.pages[first+k] = nil
			}
		case "desc": // the data's first 8 and last 4 bytes are in the descriptor, in whose place the data has its own marks
			if data+page > int64(len(e.b)) || string(e.b[data:data+4]) != "data" {
				return errLog
			}
			b := e.b[data : data+page : data+page]
			copy(b, d[8:16])
			copy(b[page-4:], d[4:8])
			c.pages[first] = b
			data += page
		default:
			return errLog
		}
		if len(c.pages) > maxChanged {
			return errLog
		}
	}
	return nil
}

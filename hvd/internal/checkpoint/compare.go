package checkpoint

import (
	"slices"

	"github.com/duet-ft/duet/hvd/mem"
)

// The pause of a checkpoint, in which the machine stands still:
//
//	Plan     lists the pages that may have changed: those that were logged, and the hot ones
//	Compare  finds their changes in one pass, on several threads, and updates their shadows
//	Finish   says which of them have to be write-protected again
//
// A hot page stays writable, so the guest's next write to it makes no fault and isn't logged. A fault
// costs about as much as four comparisons.
const (
	// MaxHot is how many pages stay writable at most.
	MaxHot = 8 << 10
	// A page becomes hot when it is written again within hotWithin checkpoints, and stays so until it
	// has been the same for patience of them.
	hotWithin, patience = 5, 6
	// maxPatience is for pages that are logged again and again without changing, as page tables are.
	maxPatience = 96

	// shadowPages is how many shadows are kept, unless one checkpoint needs more: 64 MiB.
	shadowPages = 16 << 10
	// maxDelta is the size of changes beyond which a page is sent whole.
	maxDelta = mem.PageSize / 2
	// The threads take turns at so many pages. Below worthThreads pages, to wake them takes longer.
	turnPages, worthThreads = 32, 512
)

// shadow is a page as the secondary has it once the last checkpoint has arrived.
type shadow struct {
	content  *page
	page     int
	listed   int // the last checkpoint whose list has it: the next one, if it is hot
	seen     int // the last one at which it was compared; 0: it is new, and has no content yet
	until    int // it stays writable before this checkpoint
	patience int
	used     bool // since the clock's hand has passed
	hashed   bool // Hashes may have its content
}

// shadows are the shadows of an Encoder.
type shadows struct {
	now   int          // number of the checkpoint
	index table[int32] // position in all, plus 1
	all   []*shadow
	spare []page
	hand  int

	list  []*shadow // of this checkpoint
	hot   []*shadow // for the next one
	cold  []int
	parts []part
}

// part is what one thread has found.
type part struct {
	records   []byte // of the pages with few changes
	ends      []int  // where records is cut into entries
	count     int    // of the records
	whole     []*shadow
	hot, cold []*shadow
	_         [64]byte // keeps the threads off each other's cache lines
}

// Plan begins a checkpoint, whose guest has written these pages and perhaps the hot ones. It
// returns into how many parts the work is divided, at most threads.
func (e *Encoder) Plan(written []int, threads int) (parts int) {
	e.now++
	e.list = append(e.list[:0], e.hot...)
	missing := e.cold[:0]
	for _, n := range written {
		if i := e.index.get(n); i == 0 {
			missing = append(missing, n)
		} else if x := e.all[i-1]; x.listed != e.now {
			x.listed, e.list = e.now, append(e.list, x)
		}
	}
	for _, n := range missing { // last, so that none of the others loses its shadow
		i := e.evict()
		x := e.all[i]
		*x, *e.index.at(n) = shadow{content: x.content, page: n, listed: e.now}, int32(i+1)
		e.list = append(e.list, x)
	}
	if e.cold, parts = missing[:0], threads; len(e.list) < worthThreads {
		parts = 1
	}
	e.parts = slices.Grow(e.parts[:0], parts)[:parts]
	return parts
}

// evict returns the position of a free shadow, by the clock algorithm. Pages that were written only
// once go first, so a stream of new pages leaves the others their shadows.
func (e *Encoder) evict() int {
	if len(e.all) < max(shadowPages, len(e.list)+1) {
		if len(e.spare) == 0 {
			e.spare = make([]page, min(256, 2+len(e.all)))
		}
		e.all, e.spare = append(e.all, &shadow{content: &e.spare[0]}), e.spare[1:]
		return len(e.all) - 1
	}
	for {
		i := e.hand
		x := e.all[i]
		if e.hand = (i + 1) % len(e.all); !x.used && x.listed != e.now {
			*e.index.at(x.page) = 0
			return i
		}
		x.used = false
	}
}

// Compare does one part of the work. Different parts may run at the same time.
func (e *Encoder) Compare(i int) {
	p := &e.parts[i]
	*p = part{records: p.records[:0], ends: p.ends[:0], whole: p.whole[:0], hot: p.hot[:0], cold: p.cold[:0]}
	for from := i * turnPages; from < len(e.list); from += len(e.parts) * turnPages {
		for _, x := range e.list[from:min(from+turnPages, len(e.list))] {
			e.compare(p, x)
		}
	}
}

func (e *Encoder) compare(p *part, x *shadow) {
	now, size := pageOf(e.memory, x.page), maxChanges
	if x.seen == 0 {
		copy(x.content[:], now[:])
	} else {
		at := len(p.records)
		if cap(p.records)-at < recordHeader+maxChanges {
			p.records = slices.Grow(p.records, recordHeader+maxChanges)
		}
		record := (*[recordHeader + maxChanges]byte)(p.records[at : at+recordHeader+maxChanges])
		size, x.used = findChanges((*[maxChanges]byte)(record[recordHeader:]), x.content, now), true
		if size > 0 && size <= e.maxDelta {
			putRecord(record[:], x.page, asDelta, size)
			p.records, p.count = p.records[:at+recordHeader+size], p.count+1
			if at/entrySize != len(p.records)/entrySize {
				p.ends = append(p.ends, len(p.records))
			}
		}
		if size > 0 && x.hashed {
			e.hashes.forget(x.page)
			x.hashed = false
		}
	}
	switch {
	case size > e.maxDelta: // if it stayed writable, nothing would slow a guest that outruns the link
		p.whole, x.until, x.patience = append(p.whole, x), 0, 0
	case e.now-x.seen > hotWithin:
		x.until, x.patience = 0, 0
	case size > 0:
		x.until, x.patience = e.now+patience, patience
	case x.until <= x.seen: // it has made a fault, and is the same
		x.patience = min(max(4*x.patience, patience), maxPatience)
		x.until = e.now + x.patience
	}
	if x.seen = e.now; x.until > e.now {
		p.hot = append(p.hot, x)
	} else {
		p.cold = append(p.cold, x)
	}
}

// Finish ends the pause. It returns the pages that the caller has to write-protect before the guest
// runs on, in a slice that is valid until the next Plan. The others of the list are hot.
func (e *Encoder) Finish() (cold []int) {
	e.hot = e.hot[:0]
	for i := range e.parts {
		p := &e.parts[i]
		kept := min(len(p.hot), e.maxHot-len(e.hot))
		e.hot = append(e.hot, p.hot[:kept]...)
		for _, x := range append(p.cold, p.hot[kept:]...) {
			e.cold = append(e.cold, x.page)
		}
	}
	for _, x := range e.hot {
		x.listed = e.now + 1
	}
	return e.cold
}

// Compared is how many pages the last checkpoint has looked at.
func (e *Encoder) Compared() int { return len(e.list) }

// AppendHot appends the pages that are still writable. Whoever ends the log has to protect them.
func (e *Encoder) AppendHot(pages []int) []int {
	for _, x := range e.hot {
		pages = append(pages, x.page)
	}
	return pages
}

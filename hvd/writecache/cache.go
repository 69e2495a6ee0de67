package writecache

import (
	"cmp"
	"math/bits"
	"slices"
)

const (
	// SectorSize is the unit in which guests write, in bytes.
	SectorSize = 512
	// PageSize is the unit in which a Cache keeps what they write, in bytes.
	PageSize = 4096
	// MaxEpoch is how many bytes of writes an epoch takes.
	MaxEpoch = 8 << 20
	// MaxWrite is the longest write that a Cache asks for, in bytes.
	MaxWrite = 1 << 20

	pageSectors = PageSize / SectorSize
)

// Place is a page of a disk.
type Place struct {
	Disk int
	Page uint64 // in units of PageSize
}

func (p Place) compare(q Place) int {
	return cmp.Or(cmp.Compare(p.Disk, q.Disk), cmp.Compare(p.Page, q.Page))
}

// sectors is a set of a page's sectors: bit 0 is the first one.
type sectors uint8

// page is what an epoch writes to a page.
type page struct {
	data     *[PageSize]byte // sectors that the epoch doesn't write hold anything
	have     sectors         // that the epoch writes
	unsent   sectors         // of these
	under    int             // commands; the next ones wait for them
	replaced []former
}

// former is what a sector held that was written again in the same epoch: it may have got to the volume.
type former struct {
	sector int
	sum    sum
}

// extent is a part of a disk that was discarded.
type extent struct {
	disk        int
	sector, len uint64 // of SectorSize
}

// epoch is what may go to the volume side by side.
type epoch struct {
	pages    map[Place]*page
	unsent   []Place // that have unsent sectors, and maybe others
	discards []extent
	undone   []extent // of these, what has yet to be sent
	notes    int      // discards, and sectors that were written again
	under    int      // commands
	first    uint64   // changes that came before it
	last     uint64   // changes up to its end
	closed   bool
	anew     bool // all of it has to be sent once more
}

// Cache holds one VM's writes. The zero value is empty.
type Cache struct {
	epochs  []*epoch // the oldest first; all but the last one are closed
	taken   uint64   // changes: writes and discards
	cut     uint64   // an epoch ends when so many are
	known   uint64   // changes that the volume has, as the live copy says, which may be ahead of this one
	written int      // bytes since the last end of an epoch that both copies know
	syncing bool
	pages   int
	notes   int // of all epochs
	spare   spare
}

// Op is what a Command does.
type Op uint8

// The operations.
const (
	Write Op = iota
	Discard
	Sync // of all that went well before
)

// Command is for the volume. The caller hands it to Done.
type Command struct {
	Op     Op
	Disk   int
	Sector uint64 // of SectorSize
	Len    uint64 // sectors
	Data   []byte // of a Write
}

// Durable is how many of the guest's changes the volume has for good: so many, from the first one on.
func (c *Cache) Durable() uint64 {
	if len(c.epochs) > 0 {
		return c.epochs[0].first
	}
	return c.taken
}

// Bytes is the memory that the pages take.
func (c *Cache) Bytes() int { return c.pages * PageSize }

// Epochs is how many the volume doesn't have yet.
func (c *Cache) Epochs() int { return len(c.epochs) }

// last is the epoch that takes a guest's next request.
func (c *Cache) last() *epoch {
	if n := len(c.epochs); n > 0 && !c.epochs[n-1].closed {
		return c.epochs[n-1]
	}
	e := c.spare.epoch()
	e.first, e.last = c.taken, c.taken
	c.epochs = append(c.epochs, e)
	return e
}

// change counts one for an epoch.
func (c *Cache) change(e *epoch) {
	c.taken++
	if e.last = c.taken; c.taken == c.cut {
		e.closed, c.written = true, 0
	}
}

// noteSize is the memory that a discard takes, or a sector that is written again, in bytes, with the room that their lists grow into.
const noteSize = 64

// note counts what an epoch remembers beside its pages.
func (c *Cache) note(e *epoch, n int) {
	e.notes += n
	c.notes += n
}

// Flush ends the epoch, and returns what Durable has to reach before anything leaves that the guest says from now on.
func (c *Cache) Flush() uint64 {
	c.written = 0
	return c.Split()
}

// Split is a Flush of which the secondary's Cache doesn't hear. The live copy's later epochs still end wherever the secondary's do:
// Resume relies on that.
func (c *Cache) Split() uint64 {
	if n := len(c.epochs); n > 0 {
		c.epochs[n-1].closed = true
	}
	c.drop()
	return c.taken
}

// Force has the volume sync although nothing may be here: it was written to past this Cache.
func (c *Cache) Force() {
	c.last()
	c.Split()
}

// Trim is for a secondary: its primary's volume has the first n changes.
func (c *Cache) Trim(n uint64) {
	c.known = max(c.known, n)
	c.drop()
	c.dropDiscards()
}

// dropDiscards forgets the discards that the volume has, although their epoch goes on. Only a write or a flush ends an epoch of discards, and a guest
// may never make one.
func (c *Cache) dropDiscards() {
	if len(c.epochs) == 0 || len(c.epochs[0].discards) == 0 || c.known <= c.epochs[0].first {
		return
	}
	e := c.epochs[0]
	if c.known >= e.last {
		c.dropFirst()
		return
	}
	n := int(c.known - e.first)
	e.first, e.discards, e.undone = c.known, e.discards[n:], e.undone[n:] // a secondary has sent none of them
	c.note(e, -n)
}

// drop forgets the epochs that the volume has.
func (c *Cache) drop() {
	for len(c.epochs) > 0 && c.epochs[0].closed && c.epochs[0].first < c.epochs[0].last && c.epochs[0].last <= c.known {
		c.dropFirst()
	}
}

func (c *Cache) dropFirst() {
	e := pop(&c.epochs)
	c.pages -= len(e.pages)
	c.notes -= e.notes
	c.spare.keep(e)
}

// Write takes what a guest writes, whole sectors.
func (c *Cache) Write(disk int, sector uint64, data []byte) {
	if c.written >= MaxEpoch || len(c.last().discards) > 0 {
		c.Flush()
	}
	e := c.last()
	c.written += len(data)
	c.change(e)
	for len(data) > 0 {
		at := Place{disk, sector / pageSectors}
		first := int(sector % pageSectors)
		n := min(pageSectors-first, len(data)/SectorSize)
		p := e.pages[at]
		if p == nil {
			p = c.spare.page()
			e.pages[at] = p
			c.pages++
		}
		if p.unsent == 0 {
			e.unsent = append(e.unsent, at)
		}
		before := len(p.replaced)
		p.write(first, data[:n*SectorSize])
		c.note(e, len(p.replaced)-before)
		data, sector = data[n*SectorSize:], sector+uint64(n)
	}
}

func (p *page) write(first int, data []byte) {
	n := len(data) / SectorSize
	for s := first; s < first+n; s++ {
		if p.have&(1<<s) != 0 {
			p.replaced = append(p.replaced, former{s, sumOf(p.sector(s))})
		}
	}
	copy(p.data[first*SectorSize:], data)
	run := sectors(1<<n-1) << first
	p.have |= run
	p.unsent |= run
}

func (p *page) sector(s int) []byte { return p.data[s*SectorSize : (s+1)*SectorSize] }

// Discard takes what a guest discards: it keeps what it is or becomes zeros.
func (c *Cache) Discard(disk int, sector, n uint64) {
	if c.written > 0 {
		c.Flush()
	}
	e := c.last()
	c.change(e)
	c.note(e, 1)
	x := extent{disk, sector, n}
	e.discards, e.undone = append(e.discards, x), append(e.undone, x)
}

// Next returns the commands that the volume may carry out now, side by side with those under way.
func (c *Cache) Next() []Command {
	if len(c.epochs) == 0 || c.syncing {
		return nil
	}
	e := c.epochs[0]
	if e.anew {
		if e.under > 0 {
			return nil
		}
		e.again()
	}
	out := e.writes()
	for _, d := range e.undone {
		out = append(out, Command{Op: Discard, Disk: d.disk, Sector: d.sector, Len: d.len})
	}
	e.undone = nil
	e.under += len(out)
	if e.under == 0 && e.closed {
		c.syncing = true
		return []Command{{Op: Sync}}
	}
	return out
}

// writes has what is unsent written, in as few commands as its places allow.
func (e *epoch) writes() (out []Command) {
	slices.SortFunc(e.unsent, Place.compare)
	later := e.unsent[:0]
	for _, at := range slices.Compact(e.unsent) {
		p := e.pages[at]
		if p.under > 0 {
			later = append(later, at)
			continue
		}
		for p.unsent != 0 {
			p.under++
			first := bits.TrailingZeros8(uint8(p.unsent))
			n := bits.TrailingZeros8(^uint8(p.unsent >> first))
			p.unsent &^= sectors(1<<n-1) << first
			data, sector := p.data[first*SectorSize:(first+n)*SectorSize], at.Page*pageSectors+uint64(first)
			if l := len(out) - 1; l >= 0 && out[l].Disk == at.Disk && out[l].Sector+out[l].Len == sector && len(out[l].Data)+len(data) <= MaxWrite {
				out[l].Data, out[l].Len = append(out[l].Data, data...), out[l].Len+uint64(n)
				continue
			}
			out = append(out, Command{Op: Write, Disk: at.Disk, Sector: sector, Len: uint64(n), Data: slices.Clone(data)})
		}
	}
	e.unsent = later
	return out
}

// Done says how a command went. One that failed is given again.
func (c *Cache) Done(x Command, ok bool) {
	if x.Op == Sync {
		if c.syncing = false; ok && !c.epochs[0].anew {
			c.dropFirst()
		}
		return
	}
	e := c.epochs[0]
	e.under--
	if x.Op == Discard {
		if !ok {
			e.undone = append(e.undone, extent{x.Disk, x.Sector, x.Len})
		}
		return
	}
	for sector, end := x.Sector, x.Sector+x.Len; sector < end; {
		at, first := Place{x.Disk, sector / pageSectors}, sector%pageSectors
		n := min(pageSectors-first, end-sector)
		p := e.pages[at]
		if p.under--; !ok {
			p.unsent |= sectors(1<<n-1) << first
			e.unsent = append(e.unsent, at)
		}
		sector += n
	}
}

// Again has everything written once more that isn't durable: the volume's server may have lost it. What is under way comes to its end first.
func (c *Cache) Again() {
	if len(c.epochs) > 0 {
		c.epochs[0].anew = true
	}
}

func (e *epoch) again() {
	e.anew, e.unsent = false, e.unsent[:0]
	for at, p := range e.pages {
		p.unsent = p.have
		e.unsent = append(e.unsent, at)
	}
	e.undone = slices.Clone(e.discards)
}

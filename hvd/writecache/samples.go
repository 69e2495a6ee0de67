package writecache

import (
	"slices"

	"github.com/zeebo/xxh3"
)

const (
	// sampledPages is how many of the newest durable pages a Cache remembers. A takeover reads them
	// all, in one round trip.
	sampledPages = 16
	// maxSums bounds a Sample. A sector that may hold more versions is left out.
	maxSums = 16
)

// Sample is a sector that the volume has acknowledged as durable. If it holds anything but what
// Sums allows, the volume has lost an acknowledged write.
type Sample struct {
	Disk   int    `json:"disk"`
	Sector uint64 `json:"sector"`
	// Sums are the hashes of that content, and of each later one that may have reached the volume.
	Sums []uint64 `json:"sums"`
}

// Allows reports whether the sector may hold data.
func (s Sample) Allows(data []byte) bool { return slices.Contains(s.Sums, xxh3.Hash128(data).Lo) }

// durablePage has some sectors of a page. Copying them costs a commit less than hashing them.
type durablePage struct {
	at   Place
	have sectors
	data *[PageSize]byte
}

func (d *durablePage) update(p *page) {
	d.have |= p.have
	if p.have == span(0, pageSectors) {
		copy(d.data[:], p.data)
		return
	}
	for s := range pageSectors {
		if p.have&(1<<s) != 0 {
			copy(d.data[s*SectorSize:], p.sector(s))
		}
	}
}

// newest is a ring of the pages that an epoch has begun to write last.
type newest struct {
	places [sampledPages]Place
	added  int
}

func (n *newest) add(at Place) {
	n.places[n.added%sampledPages] = at
	n.added++
}

func (x extent) touches(at Place) bool {
	return x.disk == at.Disk && x.sector < (at.Page+1)*pageSectors && at.Page*pageSectors < x.sector+x.len
}

// sample remembers the newest pages of an epoch that has become durable.
func (c *Cache) sample(e *epoch) {
	c.forgetDiscarded(e.discards)
	if e.newest.added != len(e.pages) || e.newest.added > sampledPages { // else the loop below has them all
		for i := range c.samples {
			if p := e.pages[c.samples[i].at]; p != nil {
				c.samples[i].update(p)
			}
		}
	}
	for n := max(0, e.newest.added-sampledPages); n < e.newest.added; n++ {
		d := durablePage{at: e.newest.places[n%sampledPages]}
		switch i := slices.IndexFunc(c.samples, func(old durablePage) bool { return old.at == d.at }); {
		case i >= 0:
			d = c.samples[i]
			c.samples = slices.Delete(c.samples, i, i+1)
		case len(c.samples) == sampledPages:
			d.data = c.samples[0].data
			c.samples = slices.Delete(c.samples, 0, 1)
		default:
			d.data = new([PageSize]byte)
		}
		d.update(e.pages[d.at])
		c.samples = append(c.samples, d)
	}
}

// unsample forgets the pages that an epoch changes, if it is dropped before it is known to be durable.
func (c *Cache) unsample(e *epoch) {
	c.forgetDiscarded(e.discards)
	c.samples = slices.DeleteFunc(c.samples, func(d durablePage) bool { return e.pages[d.at] != nil })
}

func (c *Cache) forgetDiscarded(discards []extent) {
	for _, x := range discards {
		c.samples = slices.DeleteFunc(c.samples, func(d durablePage) bool { return x.touches(d.at) })
	}
}

// Bypassed notes that the guest has made a change that doesn't pass the Cache, which then knows the
// content of no sector.
func (c *Cache) Bypassed() {
	c.samples = nil
	for _, e := range c.epochs {
		e.newest.added = 0
	}
}

// Samples returns the sectors of the newest durable pages, in the order of their places. On a
// secondary they hold only once it has executed all of its log.
func (c *Cache) Samples() (list []Sample) {
	pages := slices.SortedFunc(slices.Values(c.samples), func(a, b durablePage) int { return a.at.compare(b.at) })
	for _, d := range pages {
		discarded := slices.ContainsFunc(c.epochs, func(e *epoch) bool {
			return slices.ContainsFunc(e.discards, func(x extent) bool { return x.touches(d.at) })
		})
		for s := 0; s < pageSectors && !discarded; s++ {
			if sums := c.versionSums(d, s); d.have&(1<<s) != 0 && len(sums) <= maxSums {
				list = append(list, Sample{d.at.Disk, d.at.Page*pageSectors + uint64(s), sums})
			}
		}
	}
	return list
}

// versionSums returns the hashes of all that a sector may hold on the volume.
func (c *Cache) versionSums(d durablePage, s int) []uint64 {
	sums := []uint64{sumOf(d.data[s*SectorSize:][:SectorSize]).Lo}
	for _, e := range c.epochs {
		p := e.pages[d.at]
		if p == nil || p.have&(1<<s) == 0 {
			continue
		}
		sums = append(sums, sumOf(p.sector(s)).Lo)
		for _, f := range p.replaced {
			if f.sector == s {
				sums = append(sums, f.sum.Lo)
			}
		}
	}
	slices.Sort(sums)
	return slices.Compact(sums)
}

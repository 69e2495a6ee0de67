package writecache

import (
	"bytes"
	"slices"

	"github.com/zeebo/xxh3"
)

type sum = xxh3.Uint128

func sumOf(sector []byte) sum { return xxh3.Hash128(sector) }

var zeros [SectorSize]byte

// Doubts are the pages that Resume wants to know, in their order.
func (c *Cache) Doubts() []Place {
	if len(c.epochs) < 2 {
		return nil // to write one epoch again brings nothing back
	}
	var all []Place
	for _, e := range c.epochs {
		for at := range e.pages {
			all = append(all, at)
		}
	}
	slices.SortFunc(all, Place.compare)
	return slices.Compact(all)
}

// version is what an epoch makes of a page.
type version struct {
	epoch   int     // index in Cache.epochs
	page    *page   // nil: it discards
	sectors sectors // that it changes
}

// Found is what the volume has at a place of Doubts.
type Found struct {
	Data   [PageSize]byte
	Unread uint8 // the sectors that can't be read: bit 0 is the first one
}

// Resume makes the Cache of a secondary that of the live copy. found is what the volume has at a place of Doubts, a page, or nil if that can't be read.
func (c *Cache) Resume(found func(Place) []byte) {
	c.ResumeFrom(func(at Place) *Found {
		f := &Found{}
		if copy(f.Data[:], found(at)) == 0 {
			f.Unread = 1<<pageSectors - 1
		}
		return f
	})
}

// ResumeFrom is Resume for a caller that can tell which sectors of a page can't be read.
func (c *Cache) ResumeFrom(found func(Place) *Found) {
	places := c.Doubts()
	if places == nil {
		c.Again()
		return
	}
	versions := c.versions(places)
	fits, all := make([]int, len(c.epochs)+2), 0 // summed up to k: for how many sectors the volume may have k complete epochs
	for i, at := range places {
		now := found(at)
		for s := range pageSectors {
			if now.Unread&(1<<s) == 0 {
				all++
				c.fit(versions[i], s, now.Data[s*SectorSize:(s+1)*SectorSize], fits)
			}
		}
	}
	complete, fitting := 0, 0
	for k := range len(c.epochs) + 1 {
		if fitting += fits[k]; fitting == all {
			complete = k
		}
	}
	c.merge(complete, found)
	c.Again()
}

// versions lists for each place what the epochs make of it, in their order.
func (c *Cache) versions(places []Place) [][]version {
	out := make([][]version, len(places))
	add := func(i int, v version) { out[i] = append(out[i], v) }
	for n, e := range c.epochs {
		for at, p := range e.pages {
			i, _ := slices.BinarySearchFunc(places, at, Place.compare)
			add(i, version{n, p, p.have})
		}
		for _, d := range e.discards {
			end := d.sector + d.len
			i, _ := slices.BinarySearchFunc(places, Place{d.disk, d.sector / pageSectors}, Place.compare)
			for ; i < len(places) && places[i].Disk == d.disk && places[i].Page*pageSectors < end; i++ {
				var gone sectors
				for s := range uint64(pageSectors) {
					if at := places[i].Page*pageSectors + s; at >= d.sector && at < end {
						gone |= 1 << s
					}
				}
				add(i, version{n, nil, gone})
			}
		}
	}
	return out
}

// fit adds the numbers of complete epochs with which a sector may hold what it does: to be summed up, +1 where a range begins and -1 behind it.
func (c *Cache) fit(versions []version, s int, now []byte, fits []int) {
	add := func(from, to int) {
		fits[from]++
		fits[to+1]--
	}
	from, same := 0, true // nobody knows what it held before the first epoch
	for _, v := range versions {
		if v.sectors&(1<<s) == 0 {
			continue
		}
		zeroed := v.page == nil && bytes.Equal(now, zeros[:])
		switch {
		case same:
			add(from, v.epoch) // also while that epoch is under way
		case zeroed, v.page != nil && v.page.held(s, now):
			add(v.epoch, v.epoch)
		}
		if v.page != nil {
			same = bytes.Equal(v.page.sector(s), now)
		} else {
			same = same || zeroed
		}
		from = v.epoch + 1
	}
	if same {
		add(from, len(c.epochs))
	}
}

// held says that a sector held something at some moment of the epoch.
func (p *page) held(s int, now []byte) bool {
	return bytes.Equal(p.sector(s), now) || len(p.replaced) > 0 && slices.Contains(p.replaced, former{s, sumOf(now)})
}

// merge replaces the epochs that were found on the volume by one that writes back what was found:
// after a failed flush of the other host, it is only in the target's cache. That changes no
// readable sector, so the volume never goes back. Unreadable ones get what they should hold.
func (c *Cache) merge(complete int, found func(Place) *Found) {
	if complete == 0 {
		return
	}
	merged := &epoch{pages: map[Place]*page{}, closed: true, first: c.epochs[0].first, last: c.epochs[complete-1].last}
	for range complete {
		for at, p := range c.epochs[0].pages {
			now, into := found(at), merged.pages[at]
			if into == nil {
				into = c.own(merged, at, nil)
				copy(into.data, now.Data[:])
			}
			into.lay(p, sectors(now.Unread))
			into.have |= p.have
		}
		c.unsample(c.epochs[0])
		c.removeFirst()
	}
	c.epochs = slices.Insert(c.epochs, 0, merged)
}

// lay writes some sectors of a newer page over this one.
func (p *page) lay(newer *page, which sectors) {
	which &= newer.have
	for s := range pageSectors {
		if which&(1<<s) != 0 {
			copy(p.sector(s), newer.sector(s))
		}
	}
	p.have |= which
}

package checkpoint

import "github.com/duet-ft/duet/hvd/mem"

// CachePages is how many pages an Encoder remembers: 32 MiB.
const CachePages = 8192

// cache has pages as the secondary has them, so that only what changed is sent. Most of what a guest
// writes between two checkpoints is a few bytes of the same pages. The secondary needs no cache: it
// has its memory.
type cache struct {
	slots []*slot
	index map[int]*slot
	hand  int // of the clock algorithm
}

type slot struct {
	page    int
	used    bool // since the hand passed
	content []byte
}

// place returns the buffer for a page, and whether that has its former content.
func (c *cache) place(page int) (content []byte, known bool) {
	if s := c.index[page]; s != nil {
		s.used = true
		return s.content, true
	}
	if c.index == nil {
		c.index = map[int]*slot{}
	}
	s := c.free()
	s.page, c.index[page] = page, s
	return s.content, false
}

// free makes room. Pages that were written only once go first, so a stream leaves the others there.
func (c *cache) free() *slot {
	if len(c.slots) < CachePages {
		c.slots = append(c.slots, &slot{content: make([]byte, mem.PageSize)})
		return c.slots[len(c.slots)-1]
	}
	for {
		s := c.slots[c.hand]
		c.hand = (c.hand + 1) % len(c.slots)
		if !s.used {
			delete(c.index, s.page)
			return s
		}
		s.used = false
	}
}

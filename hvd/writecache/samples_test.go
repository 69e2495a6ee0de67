package writecache

import (
	"bytes"
	"slices"
	"testing"
)

// checkSamples fails on a false alarm: the live copy's samples must allow what the volume holds, and
// what it would hold after a power cut.
func (w *world) checkSamples(t *testing.T) {
	if w.IntN(8) > 0 { // hashing at each step would double the test's time
		return
	}
	for _, x := range w.live.Samples() {
		i := slices.Index(w.places, place{x.Disk, x.Sector})
		for _, value := range []byte{w.now[i], w.safe[i]} {
			if value != bad && !x.Allows(filled(value)) {
				t.Fatalf("sector %v holds %d, which its sample doesn't allow", w.places[i], value)
			}
		}
	}
}

// settle makes all changes durable, as a secondary learns it.
func settle(c *Cache) { c.Trim(c.Flush()) }

func TestSamplesRefuseOlderContent(t *testing.T) {
	var c Cache
	c.Write(1, 9, filled(1))
	settle(&c)
	c.Write(1, 9, filled(2))
	settle(&c)
	c.Write(1, 9, filled(3))
	c.Write(1, 9, filled(4))
	list := c.Samples()
	if len(list) != 1 || list[0].Disk != 1 || list[0].Sector != 9 {
		t.Fatalf("samples: %v", list)
	}
	for value, want := range []bool{false, false, true, true, true, false} {
		if got := list[0].Allows(filled(byte(value))); got != want {
			t.Errorf("content %d is allowed: %t, want %t", value, got, want)
		}
	}
}

func TestSamplesAreTheNewestPages(t *testing.T) {
	var c Cache
	const pages = 3 * sampledPages
	for page := range uint64(pages) {
		c.Write(0, page*pageSectors, bytes.Repeat([]byte{1}, PageSize))
		if page%20 == 0 {
			settle(&c)
		}
	}
	settle(&c)
	list := c.Samples()
	if len(list) != sampledPages*pageSectors || list[0].Sector != (pages-sampledPages)*pageSectors {
		t.Errorf("%d samples, the first of sector %d", len(list), list[0].Sector)
	}
}

// A discarded sector may hold anything, and so may each sector after a write past the cache.
func TestSamplesForgetWhatIsUnknown(t *testing.T) {
	for name, change := range map[string]func(*Cache){
		"a discard":           func(c *Cache) { c.Discard(0, 0, 1) },
		"a durable discard":   func(c *Cache) { c.Discard(0, 0, 1); settle(c) },
		"a bypass":            (*Cache).Bypassed,
		"a write, and bypass": func(c *Cache) { c.Write(0, 8, filled(2)); c.Bypassed(); settle(c) },
	} {
		var c Cache
		c.Write(0, 0, filled(1))
		settle(&c)
		change(&c)
		if list := c.Samples(); len(list) > 0 {
			t.Errorf("after %s: %v", name, list)
		}
	}
}

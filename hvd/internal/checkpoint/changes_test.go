package checkpoint

import (
	"bytes"
	"testing"

	"github.com/duet-ft/duet/hvd/mem"
)

// TestTwinsAreEqual holds the AVX2 code to the plain Go that defines it.
func TestTwinsAreEqual(t *testing.T) {
	g := newGuest(1, 0)
	for range 3000 {
		old := page(g.bytes(mem.PageSize))
		now := old
		for range g.IntN(1 << g.IntN(10)) {
			copy(now[g.IntN(mem.PageSize):], g.bytes(1<<g.IntN(1+g.IntN(13))))
		}
		var fast, plain [maxChanges]byte
		a, b := old, old
		n, want := findChanges(&fast, &a, &now), findChangesGo(&plain, &b, &now)
		if n != want || !bytes.Equal(fast[:n], plain[:n]) || a != now || b != now || (n == 0) != (old == now) {
			t.Fatalf("the changes have %d and %d bytes or differ, or a shadow isn't updated", n, want)
		}
		if applyBoth(t, old, fast[:n]) != now {
			t.Fatal("the changes make another page")
		}
		applyBoth(t, old, g.bytes(g.IntN(200)))
	}
}

// applyBoth fails if the twins differ, or write beside the page.
func applyBoth(t *testing.T, old page, changes []byte) page {
	padded, fast, plain := append(bytes.Clone(changes), padding[:]...), [3]page{1: old}, [3]page{1: old}
	applyChanges(&fast[1], padded, len(changes))
	applyChangesGo(&plain[1], padded, len(changes))
	if fast != plain || fast[0] != (page{}) || fast[2] != (page{}) {
		t.Fatalf("the twins differ on % x", changes)
	}
	return fast[1]
}

// FuzzRecords has any entry of pages arrive with a right checksum, which FuzzDecoder seldom finds.
func FuzzRecords(f *testing.F) {
	f.Add(appendWhole(nil, 1, &page{77: 1}))
	f.Add(appendWhole(nil, 2, (*page)(newGuest(1, 0).bytes(mem.PageSize))))
	f.Fuzz(func(t *testing.T, records []byte) {
		applyBoth(t, page{}, records)
		memory := make([]byte, 3*mem.PageSize)
		d := NewDecoder(memory, NewHashes(3, 0))
		if d.changes(append(records, padding[:]...)) == nil {
			d.applyRecords()
		}
	})
}

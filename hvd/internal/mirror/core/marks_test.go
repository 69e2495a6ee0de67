package core

import (
	"slices"
	"testing"
)

func TestMarksRest(t *testing.T) {
	const size = 4<<40 + 1<<20
	m := newMarks(Usual, size, nil)
	if len(m.want) != 132<<10 {
		t.Errorf("the map has %d bytes", len(m.want))
	}
	marked := func(want ...int64) {
		t.Helper()
		for _, j := range m.jobs() {
			m.saved(j, true)
		}
		if got := slices.Collect(m.chunks(m.safe)); !slices.Equal(got, want) || m.count != int64(len(want)) {
			t.Fatalf("%d chunks are marked, and %v durably; want %v", m.count, got, want)
		}
	}
	const last = 1 << 20
	m.add(4<<20-512, 1024)
	m.add(size-512, 512)
	if m.durable(4<<20, 512) || m.fine[0] != 1<<63 || m.fine[1] != 1 || m.fine[last] != 1<<15 {
		t.Fatalf("blocks: %x, %x, %x", m.fine[0], m.fine[1], m.fine[last])
	}
	marked(0, 1, last)
	m.sweep(false, nil)
	marked(0, 1, last) // none has rested yet, though no block differs any more
	m.add(0, 512)
	m.sweep(false, nil)
	marked(0)
	m.touched = map[int64]uint64{}
	m.add(8<<20, 512)
	m.sweep(true, nil)
	marked(2)
}

// TestMarkOfPageBeingWritten: a mark that is set again while its removal is on the way to the disk.
func TestMarkOfPageBeingWritten(t *testing.T) {
	m := newMarks(Usual, 1<<30, []byte{1})
	m.sweep(true, nil)
	removal := m.jobs()
	if m.add(0, 512); m.durable(0, 512) || len(m.jobs()) > 0 {
		t.Fatal("the mark counts, or its write could overtake the removal")
	}
	if m.saved(removal[0], true); m.durable(0, 512) {
		t.Fatal("the removal has made it durable")
	}
	if m.saved(m.jobs()[0], true); !m.durable(0, 512) || !m.settled() {
		t.Fatal("it isn't durable")
	}
}

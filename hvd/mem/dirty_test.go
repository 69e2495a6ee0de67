package mem

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
)

// TestDirtySet compares it with a map, through any order of its calls.
func TestDirtySet(t *testing.T) {
	const pages = 64*5 + 3
	m, random, model := newMemory(t, pages*PageSize), rand.New(rand.NewPCG(1, 1)), map[int]bool{}
	for step := range 20_000 {
		page := random.IntN(pages - 1)
		last := uint64(page+1)*PageSize - 1
		var taken []int
		var err error
		switch op := random.IntN(40); op {
		case 0:
			taken = m.TakePages([]int{pages})[1:]
		case 1:
			set := make([]uint64, (pages+63)/64)
			m.TakeDirty(set)
			taken = PageSet(set)
		case 2:
			m.ForgetDirty()
			clear(model)
		case 3:
			err, model[page], model[page+1] = m.PutUint16(last, 1), true, true
		case 4:
			err, model[page] = m.PutUint16(last-1, 1), true
		case 5:
			err, model[page], model[page+1] = m.Write(last, []byte{1, 2}), true, true
		default:
			m.Mark(page + op%2)
			model[page+op%2] = true
		}
		if taken != nil {
			if want := slices.Sorted(maps.Keys(model)); !slices.Equal(taken, want) {
				t.Fatalf("step %d: took %v, want %v", step, taken, want)
			}
			clear(model)
		}
		if err != nil || m.Marked() != uint64(len(model)) || len(m.touched) > len(m.dirty) {
			t.Fatalf("step %d: %d pages in %d words, want %d: %v", step, m.Marked(), len(m.touched), len(model), err)
		}
	}
}

func TestUint16(t *testing.T) {
	m := newMemory(t, PageSize)
	copy(m.Bytes(), "abcd")
	if err := m.PutUint16(1, 0xfe01); err != nil || string(m.Bytes()[:4]) != "a\x01\xfed" {
		t.Errorf("stored %q: %v", m.Bytes()[:4], err)
	}
	if v, err := m.Uint16(2); err != nil || v != 'd'<<8|0xfe {
		t.Errorf("loaded %#x: %v", v, err)
	}
	if _, err := m.Uint16(PageSize - 1); err == nil || m.PutUint16(PageSize-1, 1) == nil {
		t.Error("a value reaches beyond the memory")
	}
}

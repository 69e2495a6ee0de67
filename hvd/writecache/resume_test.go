package writecache

import (
	"bytes"
	"testing"
)

func filled(value byte) []byte { return bytes.Repeat([]byte{value}, SectorSize) }

// TestResume has a guest write 1 to sectors 0 and 8, flush, and then write 2 and 3 to sector 0.
func TestResume(t *testing.T) {
	for _, c := range []struct {
		zero, eight byte // what the volume has in these sectors when the other host takes over
		durable     uint64
		sends       byte // to sector 0, first
	}{
		{0, 0, 0, 1},
		{1, 0, 0, 1},
		{1, 1, 2, 3},
		{2, 1, 2, 3}, // it was written again before its epoch was over
		{3, 1, 4, 0},
	} {
		var s Cache
		s.Write(0, 0, filled(1))
		s.Write(0, 8, filled(1))
		s.Flush()
		s.Write(0, 0, filled(2))
		s.Write(0, 0, filled(3))
		s.Resume(func(at Place) []byte {
			value := c.zero
			if at.Page == 1 {
				value = c.eight
			}
			return append(filled(value), make([]byte, PageSize-SectorSize)...)
		})
		for c.durable > 0 && s.Durable() == 0 { // what was found is written back unchanged
			for _, x := range s.Next() {
				if found := map[uint64]byte{0: c.zero, 8: c.eight}[x.Sector]; x.Op == Write && x.Data[0] != found {
					t.Errorf("sector %d is taken from %d to %d", x.Sector, found, x.Data[0])
				}
				s.Done(x, true)
			}
		}
		var sends byte
		for _, x := range s.Next() {
			if x.Op == Write && x.Sector == 0 {
				sends = x.Data[0]
			}
		}
		if s.Durable() != c.durable || sends != c.sends {
			t.Errorf("%d and %d found: %d changes are durable and %d is written, want %d and %d", c.zero, c.eight, s.Durable(), sends, c.durable, c.sends)
		}
	}
}

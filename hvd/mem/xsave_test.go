package mem

import "testing"

// TestHashPageOfXSAVE puts an area at each place where one may lie, also across two pages. Whether a component in its first state is
// called used makes no difference, and every other bit of the area does.
func TestHashPageOfXSAVE(t *testing.T) {
	m, err := New(2 * PageSize)
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	b := m.Bytes()
	hash := func() [2]uint64 { return [2]uint64{m.HashPageOfXSAVE(0), m.HashPageOfXSAVE(1)} }
	differs := func(at int, bits byte) bool {
		was := hash()
		b[at] ^= bits
		defer func() { b[at] ^= bits }()
		return hash() != was
	}
	for area := PageSize - endYMM; area <= PageSize; area += xsaveAlign {
		clear(b)
		copy(b[area:], firstX87[:])
		copy(b[area+24:], []byte{0x80, 0x1f, 0, 0, 0xff, 0xff})
		b[0], b[len(b)-1] = 0xfe, 0xfe
		for bits := byte(1); bits < 8; bits++ {
			if differs(area+atHeader, bits) {
				t.Errorf("area at %d: the bits %03b of unused components count", area, bits)
			}
		}
		if !differs(area+atHeader, 8) || !differs(area+atHeader+8, 1) {
			t.Errorf("area at %d: damage of the header isn't seen", area)
		}
		for bit, at := range map[byte]int{usedX87: atXMM - 8, usedSSE: endXMM - 8, usedAVX: atYMM + 8} {
			if !differs(area+at, 2) {
				t.Errorf("area at %d: damage of a register at %d isn't seen", area, at)
			}
			b[area+at] = 2
			if together := (area+at)/PageSize == (area+atHeader)/PageSize; together && !differs(area+atHeader, bit) {
				t.Errorf("area at %d: the bit %03b of a used component doesn't count", area, bit)
			}
			b[area+at] = 0
		}
	}
	clear(b)
	if !differs(2048, 1) {
		t.Error("a small number among zeros is taken for a header")
	}
}

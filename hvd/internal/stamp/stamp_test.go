package stamp

import (
	"bytes"
	"encoding/binary"
	"testing"
	"time"
)

var noon = time.Date(2027, 1, 4, 12, 0, 0, 0, time.UTC)

// history returns the stamps that these runs write, one each, after s.
func history(s Stamp, runs ...uint64) Stamp {
	for _, run := range runs {
		s = s.next(run, noon, nil)
	}
	return s
}

func TestForksAreToldApart(t *testing.T) {
	common := history(Stamp{}, 1, 1, 2)
	left := history(common, 2, 3)
	for name, c := range map[string]struct {
		s    Stamp
		want bool
	}{
		"the same":                    {left, true},
		"a later one":                 {history(left, 3, 4, 5), true},
		"after more runs than listed": {history(left, 4, 5, 6, 7, 8, 9, 10, 11, 12), true},
		"an earlier one":              {common, false},
		"a blank one":                 {Stamp{}, false},
		"a fork that is as long":      {history(common, 7, 7), false},
		"a fork that is longer":       {history(common, 7, 7, 7, 8), false},
	} {
		if got := c.s.follows(left.Mark()); got != c.want {
			t.Errorf("%s follows: %t, want %t", name, got, c.want)
		}
	}
}

// The offsets are those of the package's documentation.
func TestLayout(t *testing.T) {
	b := history(Stamp{}, 5).next(6, noon, []Place{{1, 80}}).encode(stampMagic)
	for at, want := range map[int]uint64{12: 2, 20: uint64(noon.UnixNano()), 28: 6, 36: 2, 44: 5, 52: 1, 156: 1, 164: 80} {
		if got := binary.LittleEndian.Uint64(b[at:]); got != want {
			t.Errorf("%d at offset %d, want %d", got, at, want)
		}
	}
	if used := bytes.TrimRight(b, "\x00"); len(b) != Size || len(used) != 416 || string(b[:9]) != "DUETSTMP\x01" {
		t.Errorf("%d of %d bytes are used: %q", len(used), len(b), b[:12])
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(history(Stamp{}, 1, 2).encode(stampMagic))
	f.Add(Stamp{Number: 3}.encode(eraMagic))
	f.Add([]byte(stampMagic))
	f.Fuzz(func(t *testing.T, b []byte) {
		s, ok := decode(b, stampMagic)
		if s != (Stamp{}) && (!ok || !bytes.Equal(s.encode(stampMagic), b)) {
			t.Errorf("%x decodes to %+v, %t", b, s, ok)
		}
	})
}

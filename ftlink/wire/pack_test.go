package wire

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
)

// plainAndPacked returns the same frames as senders queue them, and as released hosts send them.
func plainAndPacked(t testing.TB) (plain, packed []byte) {
	for _, log := range [][]byte{[]byte("tick"), bytes.Repeat([]byte("tick "), 300)} {
		plain = AppendAck(append(AppendLogHeader(plain, 7, len(log)), log...), 2, 1)
		packed = AppendAck(AppendLog(packed, 7, log), 2, 1)
	}
	numbers, page := []int{1, 2, 3, 700}, func(n int) []byte { return bytes.Repeat([]byte{byte(n % 3)}, PageSize) }
	a, err := AppendPlainPages(nil, numbers, page)
	if err != nil || a[0] != codingPlain {
		t.Fatal("no plain pages:", err)
	}
	b, err := AppendPages(nil, numbers, page)
	if err != nil {
		t.Fatal(err)
	}
	return Append(plain, Frame{Type: TypePages, Payload: a}), Append(packed, Frame{Type: TypePages, Payload: b})
}

func TestPack(t *testing.T) {
	plain, packed := plainAndPacked(t)
	for _, in := range [][]byte{plain, packed} {
		if got := Pack([]byte("x"), in); string(got) != "x"+string(packed) || len(got) > len(plain)/10 {
			t.Errorf("%d bytes become %d, want %d", len(in), len(got)-1, len(packed))
		}
	}
}

// meaning is what a receiver makes of a stream.
func meaning(stream []byte) string {
	var s strings.Builder
	for r := NewReader(bytes.NewReader(stream)); ; {
		f, err := r.Next()
		if err != nil {
			return s.String()
		}
		if lsn, log, err := ParseLog(f, nil); err == nil {
			fmt.Fprintln(&s, "log at", lsn, string(log))
		} else if f.Type != TypePages || DecodePages(f.Payload, func(n int, data []byte) error {
			fmt.Fprintln(&s, "page", n, string(data))
			return nil
		}) != nil {
			fmt.Fprintln(&s, f)
		}
	}
}

// FuzzPack: packing never adds bytes, and never changes what a receiver gets.
func FuzzPack(f *testing.F) {
	plain, packed := plainAndPacked(f)
	f.Add(plain)
	f.Add(packed)
	f.Add(plain[:len(plain)-1])
	f.Add(plain[1:])
	f.Fuzz(func(t *testing.T, in []byte) {
		if out := Pack(nil, in); len(out) > len(in) || meaning(out) != meaning(in) {
			t.Errorf("%d bytes become %d with another meaning", len(in), len(out))
		}
	})
}

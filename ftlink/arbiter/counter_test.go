package arbiter

import (
	"context"
	"encoding/hex"
	"errors"
	"strings"
	"testing"

	"github.com/duet-ft/duet/ftlink/pair"
)

// page is a volume of one counter.
type page struct {
	content [CounterSize]byte
	logins  uint64
	err     error
}

func (v *page) Read(_ context.Context, _ uint64, p []byte) error {
	copy(p, v.content[:])
	return v.err
}

func (v *page) Write(_ context.Context, _ uint64, p []byte) error {
	v.content = [CounterSize]byte(p)
	return v.err
}

func (v *page) Logins() uint64 { return v.logins }

func TestCounter(t *testing.T) {
	v := &page{logins: 4}
	c := Counter{Blocks: v, VM: pair.UUID{0xd0}}
	marks := map[uint64]bool{c.Read(t.Context(), pair.ReadCounter{}).Mark: true}
	for _, count := range []pair.Nonce{{Incarnation: 1, N: 2}, {Incarnation: 2, N: 2}, {Incarnation: 2, N: 3}} {
		if got := c.Renew(t.Context(), pair.Renew{Op: 7, Count: count}); got != (pair.Renewed{Op: 7}) {
			t.Fatalf("%+v", got)
		}
		got := c.Read(t.Context(), pair.ReadCounter{Op: 8})
		if got.Op != 8 || got.Login != 4 || got.Err != nil || marks[got.Mark] {
			t.Errorf("after %v: %+v", count, got)
		}
		if again := c.Read(t.Context(), pair.ReadCounter{Op: 8}); again != got {
			t.Errorf("a counter that stands: %+v, then %+v", got, again)
		}
		marks[got.Mark] = true
	}
	want := "445545544c495645" + "d0" + strings.Repeat("00", 15) + "0000000000000002" + "0000000000000003" + strings.Repeat("00", CounterSize-40)
	if got := hex.EncodeToString(v.content[:]); got != want {
		t.Errorf("the block begins with %.96s", got)
	}
	v.err = errors.New("no path")
	if w, r := c.Renew(t.Context(), pair.Renew{}), c.Read(t.Context(), pair.ReadCounter{}); !errors.Is(w.Err, v.err) || !errors.Is(r.Err, v.err) {
		t.Errorf("without a volume: %v, %v", w.Err, r.Err)
	}
}

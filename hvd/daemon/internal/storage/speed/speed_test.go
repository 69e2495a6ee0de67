package speed

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

// world is a link and a volume that take 1 ms to answer and move 100 MB/s, by a clock of their own.
type world struct {
	now  time.Time
	down error
}

func (w *world) take(bytes int) error {
	w.now = w.now.Add(time.Millisecond + time.Duration(bytes)*10)
	return w.down
}

func (w *world) Echo(_ context.Context, bytes int) error { return w.take(bytes) }
func (w *world) Size() uint64                            { return 20<<20 + 512 }
func (w *world) Touch(context.Context) error             { return w.take(400_000) }

func (w *world) ReadAt(_ context.Context, p []byte, at uint64) error {
	if at%4096 != 0 || at+uint64(len(p)) > w.Size() {
		return errors.New("no such blocks")
	}
	return w.take(len(p))
}

func TestFigures(t *testing.T) {
	w := &world{}
	m := Meter{Now: func() time.Time { return w.now }}
	check := func(got api.Finding, grade api.Grade, line string) {
		t.Helper()
		if got.Grade != grade || got.Line != line {
			t.Errorf("%+v, want %s: %s", got, grade, line)
		}
	}
	check(m.Link(t.Context(), w, "the cable"), api.Fine, "over the cable: 788.6 Mbit/s, or 10.9 s for each GiB of a guest's memory; a round trip takes 1.00 ms (at most 1.00)")
	check(m.Volume(t.Context(), w), api.Fine, "reads 91.3 MB/s; a read of 4 KiB takes 1.04 ms (at most 1.04), a write with its flush 5.00 ms (at most 5.00)")
	w.down = errors.New("it is silent")
	check(m.Link(t.Context(), w, "the cable"), api.Missing, "not measured: it is silent")
	if f := m.Volume(t.Context(), w); f.Grade != api.Missing {
		t.Errorf("%+v", f)
	}
}

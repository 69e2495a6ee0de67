package vm

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/lockstep"
	"github.com/duet-ft/duet/hvd/virtio/blk"
)

func TestAddedIsOfLastMinute(t *testing.T) {
	var w Way
	begin := time.Unix(1e9, 0)
	for range 2000 {
		w.answers.note(answer{made: begin, held: time.Second, log: time.Second / 2})
		w.Volume.Note(time.Second)
	}
	later := begin.Add(time.Hour)
	if got := w.Added(later); got != (Added{}) {
		t.Errorf("after an idle hour: %+v", got)
	}
	for i := range time.Duration(200) {
		w.answers.note(answer{made: later, held: 1000 - i, log: i})
		w.Volume.Note(i)
	}
	want := Added{Samples: 200, Median: 901, P99: 999, Log: 99, VolumeMedian: 100, VolumeP99: 198}
	if got := w.Added(later.Add(time.Second)); got != want {
		t.Errorf("%+v, want %+v", got, want)
	}
}

func TestQuantilesAsBySorting(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 1000 {
		d, spread := make([]time.Duration, 1+rng.IntN(300)), int64(1)<<rng.IntN(12)
		for i := range d {
			d[i] = time.Duration(rng.Int64N(spread))
		}
		sorted := slices.Sorted(slices.Values(d))
		if median, p99 := quantiles(d); median != sorted[len(d)/2] || p99 != sorted[len(d)*99/100] {
			t.Fatalf("%d and %d of %d", median, p99, sorted)
		}
	}
}

type noRim struct{}

func (noRim) Effect(board.Effect) {}

// TestAddedCountsProtectedPackets also checks the counters of bytes.
func TestAddedCountsProtectedPackets(t *testing.T) {
	e := bare(&engine{rim: noRim{}})
	effects := []board.Effect{
		{Kind: board.Frame, Data: make([]byte, 60)},
		{Kind: board.Console, Data: make([]byte, 7)},
		{Kind: board.DiskRequest, Request: blk.Request{Op: blk.OpWrite, Len: 1024}},
		{Kind: board.DiskRequest, Request: blk.Request{Op: blk.OpDiscard, Len: 4096}},
		{Kind: board.DiskRequest, Request: blk.Request{Op: blk.OpRead, Len: 512}},
	}
	for want, mode := range []lockstep.GateMode{lockstep.Open, lockstep.Acked} {
		e.gate.Set(mode)
		if err := e.effects(effects, 0); err != nil {
			t.Fatal(err)
		}
		if err := e.release(); err != nil {
			t.Fatal(err)
		}
		if got := e.Stats.Way.Added(time.Now()).Samples; got != want {
			t.Errorf("gate %v: %d samples, want %d", mode, got, want)
		}
	}
	s := &e.Stats
	got := [...]uint64{s.NetOut.Load(), s.DiskWritten.Load(), s.DiskRead.Load()}
	if got != [...]uint64{120, 2048, 1024} {
		t.Errorf("bytes sent, written and read: %v", got)
	}
}

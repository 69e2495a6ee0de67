package vm

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/internal/checkpoint"
	"github.com/duet-ft/duet/hvd/internal/smp"
	"github.com/duet-ft/duet/hvd/mem"
)

// TestPartOfACheckpointIsNotAcknowledged has a secondary get one checkpoint and the pages of the
// next, at the level at which lockstep acknowledges all that has come.
func TestPartOfACheckpointIsNotAcknowledged(t *testing.T) {
	memory, err := mem.New(1 << 20)
	if err != nil {
		t.Fatal(err)
	}
	defer memory.Close()
	devices, err := board.New(board.Config{CPUs: 1, CID: 3}, memory)
	if err != nil {
		t.Fatal(err)
	}
	state, err := devices.State()
	if err != nil {
		t.Fatal(err)
	}
	state = append(make([]byte, 13), state...) // a machine without CPUs
	e := NewCheckpointing(&smp.Machine{Memory: memory, Board: devices}, discard{}, Config{})
	primary := make([]byte, memory.Size())
	enc := checkpoint.NewEncoder(primary, checkpoint.NewHashes(memory.Pages(), 0), checkpoint.Format, false)
	var lsn, whole, acked uint64
	for n := byte(1); n <= 2; n++ {
		c := checkpoint.Checkpoint{State: state}
		copy(primary[5*mem.PageSize:], bytes.Repeat([]byte{n}, mem.PageSize))
		enc.Plan([]int{5}, 1)
		enc.Compare(0)
		enc.Finish()
		whole = lsn
		for entry, last := range enc.Encode(&c) {
			if !last || n == 1 {
				err, lsn = errors.Join(err, e.Feed(lsn, entry)), lsn+uint64(len(entry))
			}
		}
	}
	e.Consume()
	if err := errors.Join(err, e.Replay(t.Context(), event.Base{}, func(received, _ uint64) { acked = received })); err != nil {
		t.Fatal(err)
	}
	if held := e.Held(lsn); held != whole || acked != whole || memory.Page(5)[0] != 1 {
		t.Errorf("of %d bytes it holds %d and has acknowledged %d, want %d; the page is of checkpoint %d", lsn, held, acked, whole, memory.Page(5)[0])
	}
}

func TestStalledIsOfTheLastSeconds(t *testing.T) {
	var s CheckpointStats
	start := time.Unix(1000, 0)
	for second := range 30 {
		from := start.Add(time.Duration(second) * time.Second)
		s.stalled(from, from.Add(time.Second/2))
	}
	for after, want := range map[time.Duration]float64{29: 0.5, 34: 0.25, 60: 0} {
		if got := s.Stalled(start.Add(after * time.Second)); got != want {
			t.Errorf("after %d s: %v, want %v", after, got, want)
		}
	}
}

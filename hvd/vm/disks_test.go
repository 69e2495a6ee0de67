package vm

import (
	"bytes"
	"context"
	"errors"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/board"
)

func TestResizeReachesTheSecondary(t *testing.T) {
	cfg := board.Config{NoNet: true, Disks: []board.Disk{{Sectors: 8}, {Sectors: 8}}}
	a, first := pacedMachine(t, cfg)
	b, second := pacedMachine(t, cfg)
	first.state.Regs.RAX, second.state.Regs.RAX = runPages, runPages // both halt at once
	primary, secondary := New(a, discard{}, Config{}), New(b, discard{}, Config{})
	if err := primary.Lead(func(lsn uint64, batch []byte) { _ = secondary.Feed(lsn, batch) }, true); err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	go func() { _ = primary.Live(ctx) }()
	defer func() { stop(); <-primary.over }()
	resize := func(sectors uint64, want bool) {
		t.Helper()
		if ok, err := primary.Resize(ctx, 1, sectors); ok != want || err != nil {
			t.Fatalf("to %d sectors: %t, %v", sectors, ok, err)
		}
	}
	resize(64, true)
	resize(64, true)
	if _, err := primary.Resize(ctx, 2, 64); err == nil {
		t.Error("a disk that isn't there has grown")
	}
	cut := make(chan struct{})
	if err := primary.Inside(ctx, func() error {
		return primary.Pause(func() bool { return true }, func(uint64) { close(cut) })
	}); err != nil {
		t.Fatal(err)
	}
	select {
	case <-cut:
	case <-time.After(5 * time.Minute):
		t.Fatal("the log doesn't end")
	}
	resize(128, false)
	secondary.Consume()
	err := secondary.Replay(ctx, b.Base(), func(uint64, uint64) {}) // it compares the digest at the log's end
	stop()
	<-primary.over
	want, errA := a.Board.State()
	got, errB := b.Board.State()
	if err := errors.Join(err, errA, errB); err != nil || !bytes.Equal(got, want) || b.Board.Disks()[1].Sectors != 64 {
		t.Errorf("the secondary has %+v: %v", b.Board.Disks(), err)
	}
}

package boottest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/recording"
	"github.com/duet-ft/duet/image/internal/emulated"
	"github.com/duet-ft/duet/image/nested"
	"github.com/duet-ft/duet/image/pairlab"
)

const (
	// recordFor is how much of the pair's life is recorded.
	recordFor = 3 * time.Second
	// mayStand is for which share of a recording's time the guest may stand still: it may go on while its memory is copied.
	mayStand = 0.05
	// recordTries is how often one may stop it for longer: a busy computer stops the whole host now and then.
	recordTries = 3
)

// record records the protected VM by the API, under load: it stays protected, and its guest goes on.
func (p *trial) record(t *testing.T) {
	primary := p.protected(t)
	before, err := p.look(primary)
	if err != nil {
		t.Fatal(err)
	}
	var size int64
	for try := 1; ; try++ {
		begin := time.Now()
		size = p.recordTo(t, primary, p.tape)
		took := time.Since(begin)
		event := p.lastOf(t, primary, "is recorded for ")
		t.Log(event)
		share := stoodStill(t, event) / 1000 / took.Seconds()
		if share <= mayStand {
			break
		}
		if try == recordTries {
			t.Errorf("each of %d recordings stopped the guest for more than %.0f %% of its time, the last for %.0f %%", try, mayStand*100, share*100)
			break
		}
	}
	after, err := p.look(primary)
	if err != nil || !after.Protected || after.Epoch != before.Epoch {
		p.misplaced(t, "behind the recording: %s, it was %s", pairlab.Describe(after, err), pairlab.Describe(before, nil))
	}
	p.noteDivergences()
	t.Logf("%d bytes recorded", size)
}

// stoodStill is how many milliseconds the guest did, by the event that tells of a recording.
func stoodStill(t *testing.T, event string) (ms float64) {
	t.Helper()
	_, rest, _ := strings.Cut(event, "the guest stood still for ")
	if _, err := fmt.Sscanf(rest, "%f ms", &ms); err != nil {
		t.Fatalf("%q doesn't say for how long the guest stood still", event)
	}
	return ms
}

// recordTo writes a recording to a file and checks that it has an end.
func (p *trial) recordTo(t *testing.T, host, path string) int64 {
	t.Helper()
	ctx, cancel := p.pair.Step(p.ctx)
	defer cancel()
	stream, err := p.pair.API(host).Record(ctx, pairlab.Guest, recordFor)
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Close()
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	size, err := io.Copy(f, stream)
	if err != nil {
		t.Fatalf("behind %d bytes: %v", size, err)
	}
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		t.Fatal(err)
	}
	r, err := recording.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := r.State(func(recording.Ref, recording.Block) error { return nil }); err != nil {
		t.Fatal(err)
	}
	end, err := theEnd(r)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("ends at position %d: %s", end.Position, end.Why)
	// A disk is made of whole sectors.
	if err := f.Truncate((size + 511) &^ 511); err != nil {
		t.Fatal(err)
	}
	return size
}

// theEnd reads a recording's log to its end, which it must have.
func theEnd(r *recording.Reader) (*recording.End, error) {
	for {
		if _, _, _, err := r.Log(); err == io.EOF {
			return r.End(), nil
		} else if err != nil {
			return nil, fmt.Errorf("the recording has no end: %w", err)
		}
	}
}

// shutDown presses the guest's power button while it is recorded: the recording's end says that it switched itself off.
func (p *trial) shutDown(t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithCancel(p.ctx) // not a step's: each wait below is one
	defer cancel()
	primary := p.protected(t)
	if err := p.pair.Alone(ctx); err != nil {
		t.Fatal(err)
	}
	if vm, err := p.look(primary); err == nil && vm.Protection == api.ProtectionCheckpoints { // only lockstep records
		if err := p.pair.PressButton(ctx); err != nil {
			t.Fatal(err)
		}
		return
	}
	stream, err := p.pair.API(primary).Record(ctx, pairlab.Guest, time.Hour) // or until the guest has switched itself off
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Close()
	r, err := recording.NewReader(stream)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := r.State(func(recording.Ref, recording.Block) error { return nil }); err != nil {
		t.Fatal(err)
	}
	// The recording is read meanwhile: a host cuts off a reader that takes nothing for 30 s, and an emulated guest may shut down for minutes.
	off := make(chan error, 1)
	go func() {
		err := p.pair.PressButton(ctx)
		if off <- err; err != nil {
			cancel()
		}
	}()
	end, err := theEnd(r)
	if err := errors.Join(<-off, err); err != nil {
		t.Fatal(err)
	}
	if end.Why != "the VM doesn't run here any more" {
		t.Errorf("the recording of a guest that switched itself off ends: %s", end.Why)
	}
}

// replayed replays the recording in a host of its own, when the pair is gone.
func (p *trial) replayed(t *testing.T) { p.replayedBy(t, "TestReplayFile") }

// replayedBy does so by a test of hvd/playback.
func (p *trial) replayedBy(t *testing.T, test string) {
	t.Helper()
	var log bytes.Buffer
	err := nested.Run(t.Context(), t.TempDir(), nested.Config{
		Kernel: "../kernel/vmlinuz", Package: "../../hvd/playback", Args: []string{"-test.v", "-test.run=^" + test},
		Disks: []string{p.tape}, MemoryMiB: emulated.MemoryMiB, Core: nestedCore, Log: io.MultiWriter(&log, t.Output()),
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := emulated.Passed(log.String()); err != nil {
		t.Error(err)
	}
}

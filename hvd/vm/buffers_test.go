package vm

import (
	"bytes"
	"math/rand/v2"
	"runtime"
	"runtime/debug"
	"slices"
	"testing"

	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/diskref"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/lockstep"
	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/transfer"
)

// allocated is how many bytes f allocates, garbage included.
func allocated(f func()) float64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return float64(after.TotalAlloc - before.TotalAlloc)
}

// The budget counts a resync once on the primary, and twice on the replica: packed and unpacked.
func TestLargeResyncIsNotCopied(t *testing.T) {
	const size = 128 << 20
	memory := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(memory)
	clear(memory[size/2:][:8<<20])
	page := func(n int) []byte { return memory[n*mem.PageSize:][:mem.PageSize] }
	pages := make([]int, size/mem.PageSize)
	for n := range pages {
		pages[n] = n
	}

	recorder := lockstep.NewRecorder(event.Base{})
	var log []byte
	sent := allocated(func() {
		recorder.Input(event.Entry{Kind: event.Deadline})
		_, err := recorder.Resync(0, func(dst []byte) ([]byte, error) {
			return transfer.AppendDelta(dst, []byte("head"), pages, page, &transfer.Memo{}), nil
		})
		if err != nil {
			t.Fatal(err)
		}
		recorder.Mark(1, 7)
		_, log = recorder.Take()
	})

	var intake lockstep.Intake
	ahead, replayer := diskref.NewAhead(event.Base{}), lockstep.NewReplayer(event.Base{})
	equal := 0
	received := allocated(func() {
		lsn := uint64(0)
		for piece := range slices.Chunk(log, wire.MaxLog) {
			if _, err := intake.Add(lsn, piece); err != nil || ahead.Scan(lsn, piece) != nil {
				t.Fatal("the log is refused:", err)
			}
			lsn += uint64(len(piece))
		}
		intake.Close()
		secondary := lockstep.Secondary[int]{Log: replayer}
		for pos := uint64(0); ; {
			step, err := replayer.Next(pos)
			over := false
			switch {
			case err != nil:
			case step.Do == lockstep.Wait:
				_, over, err = secondary.Refill(closedIntake{&intake}, ahead.Stuck)
			case step.Entry.Kind == event.Resync:
				pos++
				_, err = transfer.ApplyDelta(step.Entry.Data, 4, len(pages), &transfer.Memo{}, func(n int, b []byte) {
					if bytes.Equal(b, page(n)) {
						equal++
					}
				})
			}
			if err != nil {
				t.Fatal(err)
			}
			if over {
				return
			}
		}
	})

	if end := uint64(len(log)); equal != len(pages) || replayer.Executed() != end || ahead.Held() != end {
		t.Errorf("%d of %d pages arrived; of %d bytes, %d are executed and %d held",
			equal, len(pages), end, replayer.Executed(), ahead.Held())
	}
	if info, _ := debug.ReadBuildInfo(); slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) {
		return // there slices.Grow allocates its room twice
	}
	if t.Logf("copies: %.2f on the primary, %.2f on the replica", sent/size, received/size); sent > 1.25*size || received > 2.5*size {
		t.Error("that is more than the budget counts")
	}
}

type closedIntake struct{ *lockstep.Intake }

func (closedIntake) Consumed() func(uint64) { return nil }

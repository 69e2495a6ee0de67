package vm

import (
	"errors"
	"fmt"
	"testing"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/lockstep"
	"github.com/duet-ft/duet/hvd/machine"
)

// ended is a machine whose guest has come to its end, at exit 1.
type ended struct{ lockstep.Machine[board.Effect] }

func (ended) Position() uint64    { return 1 }
func (ended) Fingerprint() uint64 { return 7 }

// TestGuestEndsOnBothHosts: what the guest did last is acknowledged, and who asks
// whether all of the log is executed gets an answer, before the end or after.
func TestGuestEndsOnBothHosts(t *testing.T) {
	for _, same := range []bool{true, false} {
		e := bare(&engine{})
		e.feed.bell = &e.bell
		log := lockstep.NewReplayer(event.Base{})
		mark := event.Entry{Pos: 1, Kind: event.Mark, Hash: 7}
		if !same {
			mark.Pos = 2
		}
		if err := log.Feed(0, event.NewEncoder(event.Base{}).Append(nil, mark)); err != nil {
			t.Fatal(err)
		}
		end := log.Received()
		var told []uint64
		consumed := func(lsn uint64) { told = append(told, lsn) }
		acked := uint64(0)
		e.AskConsumed(consumed)
		err := e.replayEnds(&lockstep.Secondary[board.Effect]{Machine: ended{}, Log: log},
			fmt.Errorf("exit 1: %w", machine.ErrStopped), func(_, verified uint64) { acked = verified })
		e.AskConsumed(consumed)
		if !errors.Is(err, machine.ErrStopped) || errors.Is(err, lockstep.ErrDiverged) == same {
			t.Errorf("ended there, too: %t: the replay ends with %v", same, err)
		}
		if same && (acked != end || len(told) != 2 || told[0] != end || told[1] != end) {
			t.Errorf("acknowledged up to LSN %d, told %v; want %d", acked, told, end)
		}
		if !same && (acked != 0 || len(told) != 0 || e.Stats.Divergences.Load() != 1) {
			t.Errorf("a copy that diverged acknowledges LSN %d and tells %v", acked, told)
		}
	}
}

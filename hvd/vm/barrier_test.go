package vm

import (
	"testing"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/lockstep"
)

type countingRim struct{ effects int }

func (r *countingRim) Effect(board.Effect) { r.effects++ }

// A switchover waits until the gate is empty, and its paused guest makes no log to acknowledge.
func TestBarrierHoldsNoSwitchoverUp(t *testing.T) {
	rim := &countingRim{}
	e := bare(&engine{rim: rim, paused: &paused{}})
	e.gate.Set(lockstep.Acked)
	e.gate.Ack(1, 1)
	if err := e.barrier(nil); err != nil || rim.effects != 1 {
		t.Errorf("%d effects have left, %d wait (%v)", rim.effects, e.held(), err)
	}
}

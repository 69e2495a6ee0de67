package vm

import (
	"testing"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/lockstep"
	"github.com/duet-ft/duet/hvd/machine"
)

// effectList is a Rim that keeps what leaves.
type effectList []board.Effect

func (l *effectList) Effect(x board.Effect) { *l = append(*l, x) }

// TestBarrier: it reaches the rim when the secondary has executed all of the log that there was, and no earlier. Nobody has to wait for that log.
func TestBarrier(t *testing.T) {
	var left effectList
	m := &machine.Machine{}
	e := bare(&engine{rim: &left})
	e.primary = &lockstep.Primary[board.Effect]{Machine: m, Log: lockstep.NewRecorder(event.Base{})}
	e.gate.Level = lockstep.Verified
	e.gate.Set(lockstep.Acked)
	e.primary.Log.Input(event.KeyOf(0x1e, true))
	if err := e.barrier([]byte("name")); err != nil || !e.urgent {
		t.Fatalf("its log goes at once: %t, %v", e.urgent, err)
	}
	end := e.primary.Log.LSN()
	if err := e.Ack(end, end-1); err != nil || len(left) > 0 {
		t.Fatalf("it left early: %v", err)
	}
	if err := e.Ack(end, end); err != nil || len(left) != 1 || left[0].Kind != board.Barrier || string(left[0].Data) != "name" {
		t.Errorf("%+v, %v", left, err)
	}
}

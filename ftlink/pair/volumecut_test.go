package pair

import "testing"

func TestVolumeCutShortensOnlyARealLoss(t *testing.T) {
	for _, cut := range []bool{true, false} {
		w, a, b := protectedPair(t, 0)
		if w.script(t, "quiet 5s"); cut {
			w.script(t, "volume a down")
		}
		a.step(a.m, Command{VolumeCut})
		if w.script(t, "run 700ms"); b.serves() != cut || a.m.Protected() == cut {
			t.Errorf("cut: %v\n%s%s", cut, &w.trace, w.state())
		}
	}
}

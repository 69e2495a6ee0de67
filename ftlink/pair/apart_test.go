package pair

import "testing"

func TestCopyProtectsAndStartsNothing(t *testing.T) {
	w, a, b := protectedPair(t, 0)
	a.step(a.m, Command{Unprotect})
	w.script(t, "run 3s")
	b.copied = new(w.block)
	a.step(a.m, Command{Protect})
	if w.script(t, "run 5s"); a.m.Protected() {
		t.Errorf("a secondary on a copy counts as protection\n%s", &w.trace)
	}
	if w.script(t, "kill a", "run 60s"); b.m.Role() != Standby {
		t.Errorf("the heir starts the VM from a copy\n%s", &w.trace)
	}
}

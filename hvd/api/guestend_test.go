package api

import "testing"

// TestLastEnd checks that the newest record decides, whichever host has it.
func TestLastEnd(t *testing.T) {
	end := GuestEnd{Cause: ReasonGuestHalted, State: EndOff, Line: "halted", Console: "one\nhalted"}
	ran := VM{VMState: VMState{Record: &GuestRecord{Epoch: 3, Serial: 7, LastEnd: end}}}
	own, sent := Copy{VMState: ran.VMState}, ran.Copy()
	if got := LastEnd(sent, Copy{}); got == nil || got.Console != "" || got.Line != end.Line {
		t.Errorf("the partner learns %+v", got)
	}
	for _, got := range []*GuestEnd{LastEnd(own, sent), LastEnd(sent, own)} {
		if got == nil || *got != end {
			t.Errorf("the host that ran the guest reports %+v", got)
		}
	}
	started := Copy{VMState: VMState{Record: &GuestRecord{Epoch: 4, Serial: 1}}}
	if LastEnd(own, started) != nil || LastEnd(started, own) != nil || LastEnd() != nil {
		t.Error("an end is reported after a start on the other host")
	}
}

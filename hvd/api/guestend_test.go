package api

import (
	"encoding/json"
	"strings"
	"testing"
	"time"
)

// TestEndsFitIntoAFrame has a full volume of busy VMs that have all crashed once. A frame of the
// link has 64 KiB, of which the host itself may take 2.
func TestEndsFitIntoAFrame(t *testing.T) {
	const vms, room = 64, 62 << 10
	addresses := []string{strings.Repeat("a", 160)}
	end := GuestEnd{At: time.Now(), Cause: ReasonTripleFault, State: EndRestarted, Line: strings.Repeat("l", 120), Console: strings.Repeat("c", 1500)}
	v := VM{Name: strings.Repeat("n", 32), Role: "secondary", Owner: OwnerOther, Live: true, Protected: true, LagMS: 12.345, Address: "192.168.100.100"}
	v.VMState = VMState{
		Up: true, UpSeconds: 1e7, GuestAgent: "qemu-guest-agent", GuestAddresses: &addresses, Offloads: true, MemoryCycleSeconds: 500,
		Checkpoints: &Checkpoints{CPUs: 8, Count: 1e10, Pages: 1e12, PauseMedianMS: 0.123, PauseP99MS: 12.345, SlowedPercent: 10},
		Record:      &GuestRecord{UUID: strings.Repeat("u", 36), Epoch: 1000, Serial: 1000, Agent: true, UpAtNS: 1e10, Settled: true, LastEnd: end},
	}
	if b, err := json.Marshal(v.Copy()); err != nil || vms*(len(b)+1) > room {
		t.Errorf("a copy has %d bytes: %s, %v", len(b), b, err)
	}
}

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

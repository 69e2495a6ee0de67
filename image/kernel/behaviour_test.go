package kernel_test

import (
	"crypto/sha256"
	"fmt"
	"os"
	"testing"

	"github.com/duet-ft/duet/hvd/machine"
)

// counted are what patch 0001 was when hvd/machine.Version got its number: what KVM counts as an exit, and how.
var counted = map[int]string{
	1: "a50164d63794c41b",
	2: "a50164d63794c41b",
	3: "a50164d63794c41b",
	4: "86cf987f8e8032a5",
	5: "86cf987f8e8032a5",
	6: "86cf987f8e8032a5",
	7: "86cf987f8e8032a5",
}

// TestBehaviour fails when KVM may count differently from the last release's. While a pair is updated one host runs this
// kernel and the other the old one, with a guest in lockstep. If that can't work any more, raise machine.Version and add a
// line above; if it can, as after a mere move to a newer source, change the line.
func TestBehaviour(t *testing.T) {
	b, err := os.ReadFile("patches/0001-kvm-x86-count-traps-and-derive-time-stamps.patch")
	check(t, err)
	sum := sha256.Sum256(b)
	if got := fmt.Sprintf("%x", sum[:8]); got != counted[machine.Version] {
		t.Errorf("the patch is %s, and version %d of the machine had %q", got, machine.Version, counted[machine.Version])
	}
}

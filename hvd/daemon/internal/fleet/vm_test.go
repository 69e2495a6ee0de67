package fleet

import (
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/daemon/internal/journal"
	"github.com/duet-ft/duet/hvd/daemon/internal/supervise"
)

// A stop and a change of the definition end the process twice in a row, and then it pauses. A start
// that follows them must wait for it.
func TestComing(t *testing.T) {
	for _, endedWell := range []bool{true, false} {
		v := &VM{fault: "its last line", state: supervise.Change{Done: endedWell, Again: time.Second}}
		if v.Coming() != endedWell {
			t.Errorf("ended well: %v; coming: %v", endedWell, v.Coming())
		}
	}
}

// New disks make the fleet replace a process. A start that is under way must wait for the next one,
// whatever an earlier process ended with.
func TestReplacedProcessLeavesNoFault(t *testing.T) {
	v := newVM("db", t.TempDir(), reporter(journal.Memory()))
	v.changed(supervise.Change{Reason: "exit status 0", Last: "outdated", Done: true, Again: time.Second})
	v.changed(supervise.Change{Running: true, PID: 2})
	v.changed(supervise.Change{Reason: "exit status 0", Again: 2 * time.Second, Final: true})
	if got := v.State(t.Context()); !v.Coming() || got.Role != RoleWaiting || got.Error != "" {
		t.Errorf("coming: %v; role %s, error %q", v.Coming(), got.Role, got.Error)
	}
}

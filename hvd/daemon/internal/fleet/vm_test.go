package fleet

import (
	"testing"
	"time"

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

package vmproc

import (
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/vm"
)

func TestClockLagOverASecondIsReported(t *testing.T) {
	for behind, want := range map[time.Duration]int{-time.Hour: 0, time.Second: 0, 1100 * time.Millisecond: 1, 5900 * time.Millisecond: 6} {
		g, s := &guest{Engine: &vm.Engine{}}, api.VM{Live: true}
		g.Stats.ClockBehind.Store(int64(behind))
		if new(Process).describeCare(&s, g); s.ClockBehindSeconds != want {
			t.Errorf("%v behind is reported as %d s, want %d", behind, s.ClockBehindSeconds, want)
		}
	}
}

package boottest

import (
	"testing"
	"time"
)

// bracket encloses the time at which the guest has booted, by its uptime and this computer's clock.
// A guest whose clock loses time seems to have booted later.
type bracket struct{ early, late time.Time }

func (p *trial) bootTime(t *testing.T) bracket {
	t.Helper()
	asked := time.Now()
	info, err := p.pair.Info(p.ctx)
	if err != nil {
		t.Fatal(err)
	}
	up := time.Duration(info.Uptime * float64(time.Second))
	return bracket{asked.Add(-up), time.Now().Add(-up)}
}

// setClock measures the clock of an idle guest. Of several answers the earliest counts: the others
// were slower, or came while the guest still caught up with its timer.
func (p *trial) setClock(t *testing.T) bracket {
	t.Helper()
	best := p.bootTime(t)
	for range 20 {
		if b := p.bootTime(t); b.late.Before(best.late) {
			best = b
		}
	}
	return best
}

// keepsTime checks that within a minute the clock of the guest on a host is right to a second
// again, or that the status says how far it is behind.
func (p *trial) keepsTime(t *testing.T, host string, before bracket) {
	t.Helper()
	for begun := time.Now(); ; {
		now := p.bootTime(t)
		least, most := now.early.Sub(before.late), now.late.Sub(before.early)
		if (least < -time.Second || most > time.Second) && time.Since(begun) < time.Minute {
			continue
		}
		vm, err := p.look(host)
		if err != nil {
			t.Fatal(err)
		}
		told := time.Duration(vm.ClockBehindSeconds) * time.Second
		t.Logf("the guest's clock has lost between %v and %v; the status says %v", least, most, told)
		if least > told+time.Second || most < -time.Second {
			t.Error("the guest's clock is off by more than a second")
		}
		return
	}
}

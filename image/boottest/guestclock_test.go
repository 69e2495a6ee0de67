package boottest

import (
	"slices"
	"testing"
	"time"
)

// keepsTime checks that the guest's own clock loses no more than a second over a fault.
func (p *trial) keepsTime(t *testing.T, fault func()) {
	t.Helper()
	early, late := p.bootTime(t)
	fault()
	earlyAfter, lateAfter := p.bootTime(t)
	least, most := earlyAfter.Sub(late), lateAfter.Sub(early)
	t.Logf("the guest's clock has lost between %v and %v", least, most)
	if least > time.Second || most < -time.Second {
		t.Error("the guest's clock is off by more than a second")
	}
}

// bootTime brackets when the guest has booted, by its uptime and this computer's clock. Slow
// answers only widen the bracket.
func (p *trial) bootTime(t *testing.T) (early, late time.Time) {
	t.Helper()
	var asked, answered []time.Time
	for range 5 {
		before := time.Now()
		info, err := p.pair.Info(p.ctx)
		if err != nil {
			t.Fatal(err)
		}
		up := time.Duration(info.Uptime * float64(time.Second))
		asked, answered = append(asked, before.Add(-up)), append(answered, time.Now().Add(-up))
	}
	return slices.MinFunc(asked, time.Time.Compare), slices.MinFunc(answered, time.Time.Compare)
}

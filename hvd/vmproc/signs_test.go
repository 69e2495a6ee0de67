package vmproc

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/vmproc/upkeep"
)

func TestCarrierIsCheckedOnlyDuringAStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, unplugged := range []bool{true, false} {
			s := &signs{stall: pair.DefaultStall, unplugged: func() bool { return unplugged }}
			for ms, checks := range map[time.Duration]bool{60: false, 110: true, 490: true, 5000: false} {
				lost := false
				s.checkCarrier(ms*time.Millisecond, func() { lost = true })
				if synctest.Wait(); lost != (checks && unplugged) {
					t.Errorf("silent for %d ms, unplugged: %v; reported: %v", ms, unplugged, lost)
				}
			}
		}
	})
}

func TestVolumeIsBusyOncePerProgress(t *testing.T) {
	s := &signs{served: func() uint64 { return 3 }}
	if first, second := s.volumeBusy(), s.volumeBusy(); !first || second {
		t.Errorf("busy after new commands: %v; without: %v", first, second)
	}
}

func TestNoWriteErrorStaysUntold(t *testing.T) {
	var count uint64
	s, begun := &signs{sharedErrors: func() uint64 { return count }}, time.Now()
	for _, step := range []struct {
		second time.Duration
		count  uint64
		told   bool
	}{{0, 0, false}, {1, 1, true}, {2, 9, false}, {30, 20, false}, {61, 30, true}, {62, 31, false}, {67, 31, true}, {200, 31, false}} {
		if count = step.count; s.newErrors(begun.Add(step.second*time.Second)) != step.told {
			t.Errorf("want %+v", step)
		}
	}
}

func TestWorseHostClaimsLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, c := range []struct {
			rank             upkeep.Rank
			noCarrier, hears bool
			want             time.Duration
		}{
			{upkeep.Fit, false, false, 0},
			{upkeep.Ailing, false, false, time.Second},
			{upkeep.Ailing, false, true, 0},
			{upkeep.CutOff, false, true, 5 * time.Second},
			{upkeep.Fit, true, false, 5 * time.Second},
		} {
			p, begun := &Process{}, time.Now()
			p.rank.Store(uint32(c.rank))
			if p.cutOff = func() bool { return c.noCarrier }; c.hears {
				p.news.heard = begun
			}
			p.giveWay(t.Context(), 7)
			if p.giveWay(t.Context(), 7); time.Since(begun) != c.want {
				t.Errorf("%+v: a claim and its retry wait %v", c, time.Since(begun))
			}
		}
	})
}

// TestSilentGatewayDelaysTheClaim, unless the partner didn't reach it either, or was running it.
func TestSilentGatewayDelaysTheClaim(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, c := range []struct{ had, silent bool }{{true, true}, {true, false}, {false, true}} {
			p := &Process{}
			p.signs.hasGateway.Store(c.had)
			p.signs.checkGateway(time.Second/10, func() bool { time.Sleep(time.Millisecond); return c.silent })
			if time.Sleep(time.Second / 20); (p.handicap() > 0) != (c.had && c.silent) {
				t.Errorf("%+v: the claim waits %v", c, p.handicap())
			}
			if time.Sleep(time.Minute); p.handicap() > 0 {
				t.Errorf("%+v: the probes never end", c)
			}
		}
	})
}

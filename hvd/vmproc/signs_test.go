package vmproc

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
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

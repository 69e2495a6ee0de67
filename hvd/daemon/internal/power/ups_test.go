package power

import (
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/power/nut"
	"github.com/duet-ft/duet/hvd/daemon/internal/power/shutdown"
	"github.com/duet-ft/duet/hvd/hostcfg"
)

func TestJudgeUPS(t *testing.T) {
	ups := &hostcfg.UPS{Server: "NAS", Name: "ups", ShutdownAfterMinutes: 3}
	for _, c := range []struct {
		nut.Reading
		supply shutdown.Supply
		reason api.Reason
		line   string
	}{
		{nut.Reading{Status: "OL", Charge: -1}, shutdown.Mains, "", "ups@NAS is on mains"},
		{nut.Reading{Status: "ALARM OL RB"}, shutdown.Mains, api.ReasonUPSFault, "must be replaced; it reports an alarm"},
		{nut.Reading{Status: "FSD OL"}, shutdown.Mains, api.ReasonUPSFault, "in case it cuts the power"},
		{nut.Reading{Status: "WAIT"}, shutdown.Unknown, api.ReasonUPSUnreadable, `shuts nothing down: its status is "WAIT"`},
		{nut.Reading{Status: "OL", Login: nut.Error("ACCESS-DENIED")}, shutdown.Mains, api.ReasonUPSLogin, "the server denies access (ACCESS-DENIED)"},
		{nut.Reading{Status: "OB\x1b LB OB", Charge: 9, Login: nut.Error("X")}, shutdown.Low, api.ReasonBatteryLow, "(OB  LB OB), charged to 9 %"},
	} {
		poll, f := upsPoll{ups: ups, Reading: c.Reading}, shutdown.Facts{}
		poll.addTo(&f)
		got := poll.describe(new(shutdown.Machine).Step(0, f))
		if f.Limit != 3*time.Minute || f.UPS.ID != "ups@nas:3493" || f.UPS.Supply != c.supply || got.reason != c.reason || !strings.HasSuffix(got.line, c.line) {
			t.Errorf("%+v: %+v", c, got)
		}
	}
}

package settings

import (
	"testing"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
)

func TestTrialWaitsOnlyForAPartnerThatServes(t *testing.T) {
	runs := []api.Copy{{Live: true}}
	for want, partners := range map[bool][]api.Partner{
		true: {{VMs: runs}, {VMs: runs, Drained: true}, {VMs: runs, UnfitReason: api.ReasonOnBattery}},
		false: {
			{VMs: runs, UnfitReason: api.ReasonNoCarrier},
			{VMs: []api.Copy{{Owner: api.OwnerThis}}, Drained: true},
			{VMs: []api.Copy{{ErrorReason: api.ReasonSettingsUnconfirmed}}},
			{VMs: []api.Copy{{ErrorReason: pair.ReasonVolumeLost}}},
		},
	} {
		for _, p := range partners {
			told := wire.Fitness{Reason: string(p.UnfitReason)}
			p.UnfitReason = "" // the link has it only in the report of fitness
			if partnerServes(link.State{Session: "ok", Partner: &p, Fitness: told}) != want || partnerServes(link.State{Partner: &p}) {
				t.Errorf("%+v: want %t, and false without a session", p, want)
			}
		}
	}
}

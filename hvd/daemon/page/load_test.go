package page_test

import (
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
	"github.com/duet-ft/duet/image/tier"
)

func TestLoadAndFoldedChecks(t *testing.T) {
	tier.In(t, "slow")
	c := newClinic()
	c.facts.Probes.Loads = []api.HostLoad{
		{Host: "anna", CPUPercent: 12, MemoryBytes: 128 << 30, AvailableBytes: 50 << 30},
		{Host: "bert", CPUPercent: 97, MemoryBytes: 96 << 30, AvailableBytes: 18 << 30},
	}
	_, b := withAll(t, c)
	b.logIn()
	b.see("#diagram [data-host=anna]", "CPU load: 12 %")
	b.see("#diagram [data-host=bert]", "18 GiB of 96 GiB free")
	b.readable("loads")
	c.change(func(f *status.Facts) { f.Probes.Loads = []api.HostLoad{{Host: "anna", CPUPercent: 30}} })
	b.see("#diagram [data-host=anna]", "CPU load: 30 %")
	b.holds("an unknown load doesn't show", `!document.querySelector('#diagram').innerText.includes('97 %')`)

	b.open("#/storage")
	b.see("#survey", "no route")
	b.holds("what has passed is folded", `!document.querySelector('#survey').innerText.includes('reservations')`)
	b.press("#survey", "1 check passed")
	b.see("#survey", "reservations")
	b.clean()
}

func TestDiagramShowsUPS(t *testing.T) {
	tier.In(t, "slow")
	c := newClinic()
	_, b := withAll(t, c)
	b.logIn()
	b.see("#diagram .node[data-host=anna]", "OK")
	c.change(func(f *status.Facts) { f.Host.UPS, f.Host.UPSReason = "rack is overloaded", api.ReasonUPSFault })
	b.see("#diagram .node[data-host=anna][data-state=warning]", "Host anna")
	b.see("#diagram .node[data-host=bert]", "OK")
}

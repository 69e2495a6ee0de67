package status

import (
	"fmt"
	"slices"
	"strings"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/internal/fitness"
)

// unfitHosts returns the hosts that VMs should leave.
func (f Facts) unfitHosts() []api.Partner {
	hosts := []api.Partner{{Name: f.Host.Name, Unfit: f.Host.Unfit, UnfitReason: f.Host.UnfitReason}}
	if f.Partner != nil {
		hosts = append(hosts, *f.Partner)
	}
	return slices.DeleteFunc(hosts, func(h api.Partner) bool { return h.Unfit == "" })
}

// unfit adds to a status which hosts are unfit, why, and which VMs are still on them.
func (f Facts) unfit(s *api.Status) {
	hosts := f.unfitHosts()
	var lines []string
	grade := api.Missing
	for _, h := range hosts {
		var names []string
		for _, v := range s.VMs {
			if v.RunsOn == h.Name && fitness.Present(h.UnfitReason) {
				names = append(names, v.Name)
			}
		}
		if len(names) > 0 && fitness.CutOff(h.UnfitReason) {
			grade = api.Broken
		}
		line := fmt.Sprintf("Host %s is unfit", h.Name)
		if len(names) > 0 {
			line = fmt.Sprintf("Host %s is unfit and still runs %s", h.Name, list(names))
		}
		lines = append(lines, because(line, h.Unfit))
	}
	if len(lines) == 0 {
		return
	}
	if len(lines) > 1 && fitness.CutOff(hosts[0].UnfitReason) == fitness.CutOff(hosts[1].UnfitReason) {
		lines = append(lines, "VMs move again once one host is better than the other")
	}
	if s.More != "" {
		lines = append(lines, s.More)
	}
	if s.Grade == api.Fine {
		s.Sentence, lines = lines[0], lines[1:]
	}
	s.More = strings.Join(lines, ". ")
	if s.Grade != api.Broken {
		s.Grade = grade
	}
}

package matrix

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// kinds are the faults that are one for the hosts' protocol: it has no other word for them.
var kinds = []struct {
	faults *regexp.Regexp
	kind   string
}{
	{regexp.MustCompile(`(host-(killed|panics|reset)|(daemon|process)-killed)`), "dies"},
	{regexp.MustCompile(`host-(frozen|suspended)-(3s|40s|2m0s)`), "frozen"},
	{regexp.MustCompile(`(host-frozen-100ms|host-slowed-0.5|link-slow|link-lossy)`), "late"},
	{regexp.MustCompile(`(volume-(stalled|cut|busy|broken|full)|target-restarted)`), "volume-lost"},
	{regexp.MustCompile(`(cable-(pulled|flaps)|gateway-down)`), "clients-cut"},
	{regexp.MustCompile(`cables-pulled`), "network-cut"},
}

// scripts are the golden scripts of ftlink/pair that show what the hosts say to each other in a cell. Host a is primary.
var scripts = map[string]string{
	"protected:dies-primary":                                    "primary_killed",
	"protected:dies-secondary":                                  "secondary_killed",
	"protected:dies-both":                                       "power_cut_of_both",
	"protected:dies-both+volume-lost-both":                      "power_cut_of_both",
	"protected:late-primary":                                    "short_silence",
	"protected:late-secondary":                                  "short_silence",
	"protected:late-both":                                       "short_silence",
	"protected:frozen-primary":                                  "frozen_primary",
	"protected:frozen-secondary":                                "frozen_secondary",
	"protected:bit-flipped-secondary":                           "divergence",
	"protected:host-slowed-0.05-secondary":                      "secondary_too_slow",
	"protected:link-cut-both":                                   "link_detour",
	"protected:link-cut-one-way-primary":                        "link_detour",
	"protected:link-cut-one-way-secondary":                      "link_detour",
	"protected:clients-cut-primary":                             "switchover",
	"protected:pcie-errors-primary":                             "switchover",
	"protected:clients-cut-both":                                "management_cut",
	"protected:clients-cut-secondary":                           "management_cut",
	"protected:network-cut-primary":                             "network_cut_from_primary",
	"protected:network-cut-secondary":                           "network_cut_from_secondary",
	"protected:network-cut-primary+link-cut-primary":            "all_cut_from_primary",
	"protected:network-cut-secondary+link-cut-secondary":        "all_cut_from_secondary",
	"protected:volume-lost-primary":                             "volume_lost_to_one",
	"protected:volume-lost-secondary":                           "volume_lost_to_secondary",
	"protected:volume-lost-both":                                "volume_lost_to_both",
	"protected:volume-slow-both":                                "slow_volume",
	"protected:link-cut-both+dies-primary":                      "link_cut_primary_killed",
	"protected:link-cut-both+dies-secondary":                    "link_cut_secondary_killed",
	"protected:frozen-primary+link-cut-both":                    "frozen_primary_link_cut",
	"protected:frozen-secondary+link-cut-both":                  "frozen_secondary_link_cut",
	"protected:volume-lost-primary+link-cut-both":               "volume_lost_to_primary_link_cut",
	"protected:volume-lost-secondary+link-cut-both":             "volume_lost_to_secondary_link_cut",
	"protected:dies-primary+link-cut-both":                      "link_cut_primary_killed",
	"protected:volume-lost-secondary+dies-primary":              "volume_lost_to_secondary_primary_killed",
	"protected:volume-lost-secondary+frozen-primary":            "volume_lost_to_secondary_primary_frozen",
	"protected:volume-slow-both+frozen-primary":                 "slow_volume_primary_frozen",
	"alone:link-cut-both+hosts-parted-both":                     "alone_partner_lost",
	"alone:volume-lost-both":                                    "alone_heard_without_volume",
	"alone:link-cut-both+hosts-parted-both+volume-lost-both":    "alone_volume_stalls",
	"alone:link-cut-both+hosts-parted-both+volume-lost-primary": "alone_isolated",
	"alone:dies-primary":                                        "alone_host_dies",
	"alone:dies-both+volume-lost-both":                          "power_cut_while_solo_heir_returns",
	"seeding:dies-primary":                                      "source_killed_while_seeding",
	"seeding:dies-secondary":                                    "target_killed_while_seeding",
	"seeding:frozen-primary":                                    "frozen_source_while_seeding",
	"seeding:frozen-secondary":                                  "frozen_target_while_seeding",
	"seeding:link-cut-both":                                     "link_detour_while_seeding",
	"seeding:network-cut-secondary":                             "network_cut_while_seeding",
	"seeding:volume-lost-secondary":                             "volume_lost_to_target_while_seeding",
	"seeding:volume-lost-both":                                  "volume_lost_to_both_while_seeding",
	"switching-over:dies-primary":                               "switchover_primary_dies",
	"switching-over:dies-secondary":                             "switchover_secondary_dies",
	"switching-over:frozen-primary":                             "switchover_primary_frozen",
	"switching-over:frozen-secondary":                           "switchover_secondary_frozen",
	"switching-over:link-cut-both":                              "switchover_link_cut",
	"switching-over:network-cut-primary":                        "switchover_network_cut_from_primary",
	"switching-over:volume-lost-primary":                        "switchover_volume_lost_to_primary",
	"switching-over:volume-lost-secondary":                      "switchover_volume_lost_to_secondary",
}

// TestScripts wants a golden script of the protocol for each cell, and none for what isn't a cell.
func TestScripts(t *testing.T) {
	met := map[string]bool{}
	for _, c := range Cells() {
		name := c.Name()
		for _, k := range kinds {
			name = k.faults.ReplaceAllString(name, k.kind)
		}
		met[name] = true
		script, known := scripts[name]
		if !known {
			t.Errorf("cell %s has no script: add %q", c.Name(), name)
			continue
		}
		text, err := os.ReadFile(filepath.Join("../../ftlink/pair/testdata/scripts", script))
		if err != nil {
			t.Errorf("cell %s: %v", c.Name(), err)
			continue
		}
		// What makes the other host take over, or doesn't, does so there.
		moves := strings.Contains(string(text), " b      go live") || strings.Contains(string(text), " b      take over") ||
			c.Restarts && strings.Contains(string(text), " b      boot")
		if c.When != SwitchingOver && (c.Serves == Moves && !moves || c.Serves == Stays && moves) {
			t.Errorf("cell %s: %s runs the guest then; script %s says something else", c.Name(), c.Serves, script)
		}
	}
	for name := range scripts {
		if !met[name] {
			t.Errorf("%s is no cell any more", name)
		}
	}
}

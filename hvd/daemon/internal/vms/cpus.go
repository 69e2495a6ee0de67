package vms

import (
	"fmt"
	"net/http"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/volume"
)

// MaxCPUs returns how many processors a VM can be defined with, and what sets that limit.
func (s *Definitions) MaxCPUs() (most int, why string) {
	partner := s.cfg.Partner().CPUs
	if partner <= 0 {
		return 1, "the other host's release isn't known yet, or is older than 0.2.0"
	}
	return s.cpuLimit(partner, true)
}

// cpuLimit returns the smallest of volume.MaxCPUs and both hosts' counts; partner is 0 if unknown.
// A new definition leaves a processor to the mirror. A start doesn't, so that older VMs still run.
func (s *Definitions) cpuLimit(partner int, defining bool) (most int, why string) {
	most, why = volume.MaxCPUs, fmt.Sprintf("a VM has at most %d", volume.MaxCPUs)
	if own := s.cfg.CPUs(); own < most {
		most, why = own, fmt.Sprintf("host %s has %d", s.cfg.Host, own)
	}
	if peer := s.cfg.Settings().Peer; peer != nil && partner > 0 && partner < most {
		most, why = partner, fmt.Sprintf("host %s has %d", peer.Name, partner)
	}
	if defining && s.cfg.Settings().Mirror != nil && most > 1 && (most == partner || most == s.cfg.CPUs()) {
		most, why = most-1, fmt.Sprintf("the mirror needs one of a host's %d", most)
	}
	return most, why
}

// hasCPUs fails if a VM has more processors than either host, since its vCPUs and checkpoints would
// wait for each other. The volume refuses numbers above volume.MaxCPUs by itself.
func (s *Definitions) hasCPUs(def volume.Definition, partner int, defining bool) error {
	most, why := s.cpuLimit(partner, defining)
	if def.CPUs <= most || def.CPUs > volume.MaxCPUs {
		return nil
	}
	return api.Refusef(http.StatusBadRequest, api.ReasonTooFewCPUs,
		"VM %.40q needs %d processors, and %s: set cpus=%d", def.Name, def.CPUs, why, most)
}

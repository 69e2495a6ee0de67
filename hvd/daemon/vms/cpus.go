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
	most, why = s.cpuLimit(partner)
	if s.cfg.Settings().Mirror != nil && most > 1 && most == min(partner, s.cfg.CPUs()) {
		return most - 1, fmt.Sprintf("the mirror needs one of a host's %d", most)
	}
	return most, why
}

// cpuLimit is the least of a definition's limit and both hosts' counts; 0 is an unknown count.
func (s *Definitions) cpuLimit(partner int) (most int, why string) {
	most, why = volume.MaxCPUs, fmt.Sprintf("a VM has at most %d", volume.MaxCPUs)
	if own := s.cfg.CPUs(); own < most {
		most, why = own, fmt.Sprintf("host %s has %d", s.cfg.Host, own)
	}
	if peer := s.cfg.Settings().Peer; peer != nil && partner > 0 && partner < most {
		most, why = partner, fmt.Sprintf("host %s has %d", peer.Name, partner)
	}
	return most, why
}

// leavesCPU refuses a definition that takes the processor which each host keeps for the mirror.
// Starts aren't checked, so that VMs from before the mirror still run.
func (s *Definitions) leavesCPU(def volume.Definition) error {
	if most, why := s.MaxCPUs(); s.cfg.Settings().Mirror != nil && def.CPUs > most && def.CPUs <= volume.MaxCPUs {
		return api.Refusef(http.StatusBadRequest, api.ReasonTooFewCPUs, "VM %.40q needs %d processors, and %s: set cpus=%d", def.Name, def.CPUs, why, most)
	}
	return s.hasCPUs(def, s.cfg.Partner().CPUs)
}

// hasCPUs fails if a VM has more processors than this host, or than a partner with that count. They
// would wait for each other, and so would each checkpoint. The volume refuses an invalid number.
func (s *Definitions) hasCPUs(def volume.Definition, partner int) error {
	most, why := s.cpuLimit(partner)
	if def.CPUs <= most || def.CPUs > volume.MaxCPUs {
		return nil
	}
	return api.Refusef(http.StatusBadRequest, api.ReasonTooFewCPUs,
		"VM %.40q needs %d processors, and %s: set cpus=%d", def.Name, def.CPUs, why, most)
}

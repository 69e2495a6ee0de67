package vmproc

import (
	"cmp"
	"fmt"

	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/internal/smp"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/vcpu"
	"github.com/duet-ft/duet/hvd/volume"
)

// processor is that of a guest that starts now. It gets the features that both hosts have.
func (p *Process) processor(def volume.Definition) (*vcpu.Processor, error) {
	model, common := cmp.Or(def.CPU, vcpu.Basic), smp.Common(p.leaves, p.outside().Partner.Features)
	_, lacksV3 := vcpu.Choose(vcpu.V3, common)
	switch {
	case def.CPU == "" && def.Checkpoints():
		if model = vcpu.V3; lacksV3 != nil {
			model = vcpu.V2
		}
	case model == vcpu.V3 && lacksV3 != nil && !def.Checkpoints():
		common = p.leaves // between such unlike hosts, lockstep leaves it unprotected anyway
	}
	chosen, err := vcpu.Choose(model, common)
	if err != nil {
		return nil, unbootable(fmt.Errorf("it has cpu=%s, and on one of the hosts %w", def.CPU, err))
	}
	return chosen, nil
}

// processorOf is that of a guest whose state arrives.
func processorOf(b wire.SeedBegin) *vcpu.Processor {
	if b.Host.Machine < machine.WholeProcessor {
		return nil
	}
	return &vcpu.Processor{Features: b.Features, Name: b.CPUName}
}

// tellMicrocode says once that the hosts' microcode differs, and why this host takes the guest all the same.
func (p *Process) tellMicrocode(peer wire.Traits) {
	if peer.Microcode == p.own.Microcode || !p.news.firstOfMicrocode(peer.Microcode) {
		return
	}
	p.tell(api.ReasonMicrocodeDiffers, "",
		"microcode", plain(p.own.Microcode), "peer_microcode", plain(peer.Microcode), "cpuid", plain(p.own.Leaves))
}

// tellUnlocked says so if the kernel may move a guest's memory.
func (p *Process) tellUnlocked(g *guest) {
	if err := g.memory().Unlocked(); err != nil {
		p.tell(api.ReasonMemoryUnlocked, "", "error", err)
	}
}

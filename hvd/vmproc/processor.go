package vmproc

import (
	"cmp"
	"fmt"

	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/vcpu"
	"github.com/duet-ft/duet/hvd/volume"
)

// processor is that of a guest that starts now. It is nil, as in the releases before, if the partner would run no other one and the
// definition names none. A host that lacks what the definition wants can't boot the guest.
func (p *Process) processor(def volume.Definition) (*vcpu.Processor, error) {
	if def.CPU == "" && p.outside().Partner.Machine < machine.WholeProcessor {
		return nil, nil
	}
	chosen, err := vcpu.Choose(cmp.Or(def.CPU, vcpu.Basic), p.leaves)
	if err != nil {
		return nil, unbootable(fmt.Errorf("it has cpu=%s, and %w", def.CPU, err))
	}
	return chosen, nil
}

// processorOf is that of a guest whose state arrives.
func processorOf(b wire.SeedBegin) *vcpu.Processor {
	if b.Host.Machine < machine.WholeProcessor {
		return nil
	}
	return &vcpu.Processor{Features: b.Features}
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

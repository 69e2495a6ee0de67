package vmproc

import (
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/driver"
)

// network is the way to the peer and to the VM's clients; driver.Network.
type network struct{ p *Process }

var _ driver.Network = network{}

// Beat implements driver.Network.
func (n network) Beat(m pair.Message) {
	n.p.volumeLost.Store(m.VolumeLost)
	n.p.complain(n.p.pulse.beat(m, time.Now()))
}

// Announce implements driver.Network.
func (n network) Announce() {
	if g := n.p.guest(); g != nil {
		g.rim.announcer.begin(g.ctx, trustedFor)
	}
}

package vmproc

import (
	"context"
	"net"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/internal/guestagent"
	"github.com/duet-ft/duet/hvd/internal/vmsock"
	"github.com/duet-ft/duet/hvd/vcpu"
)

// buttonFirst is how long a guest has to obey its power button before its agent is asked to shut it
// down. The button comes first since the guest's administrator may have a script on it.
const buttonFirst = 10 * time.Second

// newAgents makes the client of the guest's agents.
func (g *guest) newAgents() *guestagent.Agents {
	// Streams to the guest take the same way as the daemon's.
	socket := vmsock.Through(func(ctx context.Context, _ string) (net.Conn, error) { return g.p.warden.DialVsock(ctx) })
	cfg := guestagent.Config{
		Send: func(request []byte, frozen bool) bool { return g.Input(event.AgentOf(request, frozen)) },
		Dial: socket.Vsock, HasVsock: g.hasVsock,
	}
	if vcpu.Emulated() {
		cfg.Slowdown = 6
	}
	return guestagent.New(g.ctx, cfg)
}

func (g *guest) hasVsock(ctx context.Context) bool {
	live := make(chan bool, 1) // a call that was given up may still happen
	err := g.Inside(ctx, func() error {
		live <- g.board().VsockLive()
		return nil
	})
	return err == nil && <-live
}

// describeAgent adds what the guest's agent has said last.
func (g *guest) describeAgent(s *api.VM) {
	heard := g.rim.agents.Status()
	if s.GuestAgent = heard.Agent; len(heard.Addresses) > 0 {
		s.GuestAddresses = &heard.Addresses
	}
}

package board

import (
	"github.com/duet-ft/duet/hvd/internal/agentport"
	"github.com/duet-ft/duet/hvd/mem"
)

// slotAgent is behind all other devices, so that guests number those as on older machines.
const slotAgent = slotMoreNICs + MaxNICs - 1

// attachAgentPort adds the serial port for qemu-guest-agent.
func (d *devices) attachAgentPort(m *mem.Memory) {
	d.agent = agentport.New(d.spec(slotAgent), d.bus(m, slotAgent), agentport.Host{
		Data: func(p []byte) { d.effects = append(d.effects, Effect{Kind: AgentData, Data: p}) },
		Opened: func(open bool) {
			kind := AgentClosed
			if open {
				kind = AgentOpened
			}
			d.effects = append(d.effects, Effect{Kind: kind})
		},
	})
	d.attach(slotAgent, &d.agent.Transport)
}

// AgentReceive gives bytes to the program on the guest's agent port, and notes whether the host may
// have frozen the guest's file systems.
func (b *Board) AgentReceive(p []byte, frozen bool) {
	if b.d.agent != nil {
		b.d.agent.Receive(p, frozen)
	}
}

// AgentPort reports whether the guest has that port open, and the last note of AgentReceive.
func (b *Board) AgentPort() (open, frozen bool) {
	return b.d.agent != nil && b.d.agent.Open, b.d.agent != nil && b.d.agent.Frozen
}

// VsockLive reports whether the guest has a driver for its vsock device.
func (b *Board) VsockLive() bool { return b.d.vsock != nil && b.d.vsock.Transport.Live() }

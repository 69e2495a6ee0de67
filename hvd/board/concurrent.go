package board

import (
	"github.com/duet-ft/duet/hvd/chipset"
	"github.com/duet-ft/duet/hvd/mem"
)

// A board with Config.CPUs has its local APICs outside, and its guest runs while the devices work.
// Interrupts leave it as messages. Pending and Ack are then only the PIC's, for the first CPU.

// MaxCPUs is how many processors a machine can have.
const MaxCPUs = 8

// msi delivers an interrupt message.
func (d *devices) msi(addr uint64, data uint32) {
	if !d.concurrent {
		d.apic.MSI(addr, data)
	} else if addr>>20 == chipset.APICBase>>20 {
		d.messages = append(d.messages, chipset.Message{Addr: addr, Data: data})
	}
}

// fence is virtio.Bus.Fence.
func (d *devices) fence() func() {
	if d.concurrent {
		return mem.Fence
	}
	return nil
}

// TakeMessages returns the interrupt messages since the last call. They are valid until the board
// is used again.
func (b *Board) TakeMessages() []chipset.Message {
	all := b.d.messages
	b.d.messages = all[:0]
	return all
}

// LevelMessages appends the messages of the I/O APIC that need an EOI.
func (b *Board) LevelMessages(to []chipset.Message) []chipset.Message {
	return b.d.ioapic.LevelMessages(to)
}

// EOI ends the level-triggered interrupts with a vector.
func (b *Board) EOI(vector uint8) { b.d.ioapic.EOI(vector) }

// Poll is virtio.Transport.Poll for all devices.
func (b *Board) Poll() (more bool) {
	for _, t := range b.d.functions {
		more = t.Poll() || more
	}
	return more
}

// Rescan has the next Poll look at every queue.
func (b *Board) Rescan() {
	for _, t := range b.d.functions {
		t.Rescan()
	}
}

// AwaitBuffers asks the guest to notify the network cards of new receive buffers, and reports
// whether some have come since the last call. A guest in lockstep is never asked.
func (b *Board) AwaitBuffers() (added bool) {
	for _, c := range b.d.cards {
		added = c.AwaitBuffers() || added
	}
	return added
}

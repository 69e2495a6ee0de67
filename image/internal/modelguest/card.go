package modelguest

import (
	"bytes"
	"os"
	"sync/atomic"
)

// Card is a station on a tap whose frames have a virtio_net_hdr.
type Card struct {
	*Clients
	tap atomic.Pointer[os.File]
}

// NewCard makes one that is plugged into tap.
func NewCard(self Station, tap *os.File) *Card {
	c := &Card{}
	c.Clients = NewClients(self, func(frame []byte) { c.write(append(make([]byte, netHeader), frame...)) })
	c.Plug(tap)
	return c
}

// Plug has the card send to tap from now on, and read it until it is closed.
func (c *Card) Plug(tap *os.File) {
	c.tap.Store(tap)
	go func() {
		b := make([]byte, 1<<17)
		for n, err := tap.Read(b); err == nil; n, err = tap.Read(b) {
			c.Receive(bytes.Clone(b[netHeader:n]))
		}
	}()
}

func (c *Card) write(packet []byte) {
	_, _ = c.tap.Load().Write(packet) // as a wire, it may lose the frame
}

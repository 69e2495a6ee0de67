package modelguest

import "github.com/duet-ft/duet/hvd/kvm"

// The first serial port.
const (
	uartData, uartStatus = 0x3f8, 0x3fd
	dataReady            = 1
)

func in(port uint16) exit {
	return exit{reason: kvm.ExitIO, addr: uint64(port), size: 1, into: lastIn}
}

// echo is a step of sending back what was typed. It polls the port once a tick.
func (g guest) echo() exit {
	switch step := g.next(echoStep) % 3; {
	case step == 0:
		return in(uartStatus)
	case step == 2:
		return out(uartData, 1, uint32(g.get(lastIn)))
	case g.get(lastIn)&dataReady != 0:
		return in(uartData)
	}
	g.set(echoStep, 0)
	g.set(echoTick, g.get(ticks)+1)
	return exit{}
}

package mem

// A guest with several processors runs while a device reads and writes its queues. Go has no 16-bit
// atomics, and promises neither that a copy is one access nor that it stays in program order.

//go:noescape
func load16(p *byte) uint16

//go:noescape
func store16(p *byte, v uint16)

// Fence makes earlier stores visible to other processors before any later load. That is the one
// order which x86 doesn't keep by itself (Intel SDM volume 3, "Memory Ordering").
func Fence()

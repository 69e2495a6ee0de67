package ahci

import "fmt"

// Offsets in configuration space (PCI 3.0 section 6.1), and its bits.
const (
	cfgCommand   = 0x04
	cfgStatus    = 0x06
	cfgRevision  = 0x08
	cfgBAR5      = 0x24
	cfgSubsystem = 0x2c
	cfgCapList   = 0x34
	cfgLine      = 0x3c
	cfgPin       = 0x3d
	cfgMSI       = 0x40
	msiControl   = cfgMSI + 2
	msiAddress   = cfgMSI + 4
	msiData      = cfgMSI + 12
	spaceSize    = cfgMSI + 16 // the rest reads as zeros

	commandMem    = 1 << 1
	commandMaster = 1 << 2
	commandNoINTx = 1 << 10
	statusINTx    = 1 << 3
	statusCaps    = 1 << 4
	msiEnable     = 1 << 0
	msi64Bit      = 1 << 7
)

// configSpace is that of Intel's ICH9 in AHCI mode, which drivers that go by IDs know, too.
func configSpace(base uint32, irq uint8) (s [spaceSize]byte) {
	le.PutUint32(s[:], 0x2922_8086)
	s[cfgCommand], s[cfgStatus] = commandMem, statusCaps
	le.PutUint32(s[cfgRevision:], 0x010601_02)
	le.PutUint32(s[cfgBAR5:], base&^(MemSize-1))
	le.PutUint32(s[cfgSubsystem:], 0x1100_1af4)
	s[cfgCapList], s[cfgLine], s[cfgPin] = cfgMSI, irq, 1
	s[cfgMSI], s[msiControl] = 5, msi64Bit // one message
	return s
}

// writable has the bits of configuration space that a guest can change.
var writable = func() (m [spaceSize]byte) {
	le.PutUint16(m[cfgCommand:], commandMem|commandMaster|commandNoINTx)
	le.PutUint32(m[cfgBAR5:], ^uint32(MemSize-1))
	m[cfgLine], m[msiControl] = 0xff, msiEnable
	le.PutUint64(m[msiAddress:], ^uint64(3))
	le.PutUint16(m[msiData:], 0xffff)
	return m
}()

// ConfigRead implements chipset.PCIFunction.
func (c *Controller) ConfigRead(off, size int) (v uint32) {
	space := c.Space
	space[cfgStatus] |= flag[uint8](c.pending().asserted, statusINTx)
	for i := 0; i < size && off+i < spaceSize; i++ {
		v |= uint32(space[off+i]) << (8 * i)
	}
	return v
}

// ConfigWrite implements chipset.PCIFunction. A kernel that starts another by kexec only turns bus
// mastering off, and the buffers of its commands then belong to somebody else.
func (c *Controller) ConfigWrite(off, size int, v uint32) {
	defer c.signal(c.pending())
	was := c.isMaster()
	for i := 0; i < size && off+i < spaceSize; i++ {
		at := off + i
		c.Space[at] = c.Space[at]&^writable[at] | uint8(v>>(8*i))&writable[at]
	}
	for _, p := range c.ports {
		if was && !c.isMaster() {
			p.stop()
		} else if !was {
			p.proceed()
		}
	}
}

func (c *Controller) command() uint16 { return le.Uint16(c.Space[cfgCommand:]) }

func (c *Controller) isMaster() bool { return c.command()&commandMaster != 0 }

// MemBase is where the registers are, if the function decodes memory.
func (c *Controller) MemBase() (addr uint64, on bool) {
	return uint64(le.Uint32(c.Space[cfgBAR5:])), c.command()&commandMem != 0
}

// interrupt is how the controller asks for attention.
type interrupt struct{ asserted, pin, message bool }

func (c *Controller) pending() interrupt {
	switch {
	case !c.Interrupts || c.interrupting() == 0:
		return interrupt{}
	case c.Space[msiControl]&msiEnable != 0:
		return interrupt{message: c.isMaster()}
	}
	return interrupt{asserted: true, pin: c.command()&commandNoINTx == 0}
}

// signal ends each call that changes the controller. was is what was pending at its start.
func (c *Controller) signal(was interrupt) {
	now := c.pending()
	if now.pin != was.pin {
		c.bus.INTx(now.pin)
	}
	if now.message && (c.raised || !was.message) {
		c.bus.MSI(le.Uint64(c.Space[msiAddress:]), uint32(le.Uint16(c.Space[msiData:])))
	}
	c.raised = false
}

// Validate checks a restored state.
func (c *Controller) Validate() error {
	for i, fixed := range configSpace(0, 0) {
		if (c.Space[i]^fixed)&^writable[i] != 0 {
			return fmt.Errorf("SATA: PCI configuration byte %#x is %#x in the state, and fixed at %#x", i, c.Space[i], fixed)
		}
	}
	return nil
}

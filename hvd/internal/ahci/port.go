package ahci

import (
	"github.com/duet-ft/duet/hvd/virtio/blk"
	"github.com/duet-ft/duet/hvd/virtio/cd"
)

// A port's registers (section 3.3). PxSERR and PxSNTF stay zero, since the link never fails.
const (
	pxCLB  = 0x00
	pxCLBU = 0x04
	pxFB   = 0x08
	pxFBU  = 0x0c
	pxIS   = 0x10
	pxIE   = 0x14
	pxCMD  = 0x18
	pxTFD  = 0x20
	pxSIG  = 0x24
	pxSSTS = 0x28
	pxSCTL = 0x2c
	pxSACT = 0x34
	pxCI   = 0x38
)

// Bits of these registers.
const (
	isRegisterFIS   = 1 << 0
	isPIOSetupFIS   = 1 << 1
	isDeviceBitsFIS = 1 << 3
	isTaskFileError = 1 << 30
	ieWritable      = 0x7dc0_007f

	cmdStart     = 1 << 0
	cmdPowered   = 1<<1 | 1<<2 // spun up and on, for ever
	cmdOverride  = 1 << 3
	cmdReceive   = 1 << 4
	cmdReceiving = 1 << 14
	cmdRunning   = 1 << 15
	cmdWritable  = cmdStart | cmdReceive | 1<<24 | 1<<25 // the last two are for an LED

	detection    = 0xf // of PxSCTL and PxSSTS
	detReset     = 1
	detOffline   = 4
	sctlWritable = 0xfff
	linkUp       = 0x133 // active, 6 Gbit/s, device present

	signatureDisk = 0x0000_0101
	signatureCD   = 0xeb14_0101
)

// Port is a port with its disk or CD drive. The exported fields are its state.
type Port struct {
	CLB, CLBU, FB, FBU     uint32
	IS, IE, CMD, TFD, SCTL uint32
	SACT, CI               uint32
	Current                uint8 // the slot that was last begun
	Halted                 bool  `json:",omitempty"` // by an error, until the driver stops the port

	Commands []command `json:",omitempty"` // that have begun, oldest first
	NextID   uint64
	InFlight []piece     `json:",omitempty"` // in order of their IDs
	Answers  blk.Answers `json:",omitempty"`

	// The drive keeps its settings through resets.
	WriteThrough bool     `json:",omitempty"` // its write cache is off
	Mode         uint8    `json:",omitempty"` // of transfers, as SET FEATURES has it
	Failed       failure  `json:",omitzero"`  // for the NCQ error log
	CD           cd.ATAPI `json:",omitzero"`

	c      *Controller
	number int
	cfg    blk.Config
	isCD   bool
	out    func(blk.Request)
	told   int // weight of the requests that the guest was told of in this call
}

func (p *Port) read(off uint32) uint32 {
	switch off {
	case pxCMD:
		return p.CMD | cmdPowered | uint32(p.Current)<<8 |
			flag[uint32](p.CMD&cmdStart != 0, cmdRunning) | flag[uint32](p.CMD&cmdReceive != 0, cmdReceiving)
	case pxSIG:
		return p.signature()
	case pxSSTS:
		return flag[uint32](p.linked(), linkUp) | flag[uint32](p.SCTL&detection == detOffline, detOffline)
	case pxIS:
		return p.IS
	case pxTFD:
		return p.TFD
	case pxSACT:
		return p.SACT
	case pxCI:
		return p.CI
	}
	if register, _ := p.stored(off); register != nil {
		return *register
	}
	return 0
}

// stored returns a register that keeps what is written, and the bits of which it does.
func (p *Port) stored(off uint32) (register *uint32, bits uint32) {
	switch off {
	case pxCLB:
		return &p.CLB, ^uint32(0x3ff)
	case pxCLBU:
		return &p.CLBU, ^uint32(0)
	case pxFB:
		return &p.FB, ^uint32(0xff)
	case pxFBU:
		return &p.FBU, ^uint32(0)
	case pxIE:
		return &p.IE, ieWritable
	case pxCMD:
		return &p.CMD, cmdWritable
	case pxSCTL:
		return &p.SCTL, sctlWritable
	}
	return nil, 0
}

// write stores the bits of mask in a register. v has no others.
func (p *Port) write(off, v, mask uint32) {
	linked := p.linked()
	if register, bits := p.stored(off); register != nil {
		*register = (*register&^mask | v) & bits
	}
	started := p.CMD&cmdStart != 0
	switch {
	case off == pxIS:
		p.IS &^= v
	case off == pxSACT && started:
		p.SACT |= v
	case off == pxCI && started:
		p.CI |= v
		p.proceed()
	case off == pxCMD && !started:
		p.stop()
		p.TFD &^= flag[uint32](v&cmdOverride != 0, statusBusy)
	case linked && !p.linked():
		p.stop()
		p.TFD = statusBusy
	case !linked && p.linked():
		p.resetDrive()
	}
}

// linked reports whether the driver lets the link be up.
func (p *Port) linked() bool { return p.SCTL&detection != detReset && p.SCTL&detection != detOffline }

func (p *Port) signature() uint32 {
	if p.isCD {
		return signatureCD
	}
	return signatureDisk
}

// stop forgets all commands, as clearing PxCMD.ST does.
func (p *Port) stop() {
	p.cancel()
	p.CI, p.SACT, p.Current, p.Halted = 0, 0, 0, false
}

// reset is the port's part of a reset of the controller, which keeps the two addresses.
func (p *Port) reset() {
	p.stop()
	p.IS, p.IE, p.CMD, p.SCTL = 0, 0, 0, 0
	p.resetDrive()
}

// resetDrive ends a reset: the drive sends its signature, without an interrupt.
func (p *Port) resetDrive() {
	p.TFD, p.Failed = afterReset, failure{}
	p.CD.Reset()
	p.postRegisters(p.signatureTask(), 0)
}

// signatureTask has the registers by which a driver learns what kind of drive this is.
func (p *Port) signatureTask() (t taskFile) {
	le.PutUint32(t[fisLBA:], p.signature()>>8)
	t[fisCount] = uint8(p.signature())
	return t
}

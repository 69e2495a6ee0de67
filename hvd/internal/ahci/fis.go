package ahci

// Frame information structures (Serial ATA 3.0 section 10.3): their types, fields, and places in the
// guest's receive area.
const (
	fisToDevice   = 0x27
	fisToHost     = 0x34
	fisPIOSetup   = 0x5f
	fisDeviceBits = 0xa1

	fisFlags        = 1
	fisCommand      = 2
	fisFeatures     = 3
	fisLBA          = 4
	fisDevice       = 7
	fisLBAHigh      = 8
	fisFeaturesHigh = 11
	fisCount        = 12
	fisControl      = 15

	flagToHost    = 1 << 5
	flagInterrupt = 1 << 6
	flagCommand   = 1 << 7

	atPIOSetup   = 0x20
	atRegisters  = 0x40
	atDeviceBits = 0x58
)

// The drive's status and error registers, which are the two bytes of PxTFD.
const (
	statusError = 0x01
	statusData  = 0x08
	statusReady = 0x50
	statusBusy  = 0x80

	errAborted    = 0x04
	errNoSector   = 0x10
	errUnreadable = 0x40

	afterReset = 1<<8 | statusReady // its self-test has passed
)

// taskFile is the beginning of a FIS to the device: the drive's registers.
type taskFile [16]byte

func (t taskFile) isCommand() bool { return t[fisFlags]&flagCommand != 0 }

func (t taskFile) queued() bool { return transfers[t[fisCommand]].how&queued != 0 }

func (t taskFile) tag() uint8 { return t[fisCount] >> 3 }

// failure is what the drive remembers of a queued command that has failed.
type failure struct {
	Task  taskFile
	Error uint8
}

// post stores a FIS in the guest's receive area. Where that isn't memory, the FIS is lost, and the
// registers have the outcome all the same.
func (p *Port) post(at uint64, fis []byte) {
	if p.CMD&cmdReceive != 0 && p.c.isMaster() {
		_ = p.c.bus.Mem.Write(uint64(p.FBU)<<32|uint64(p.FB)+at, fis)
	}
}

// registers is a FIS with the drive's status, and the address and count of a task.
func (p *Port) registers(kind, flags uint8, t taskFile) []byte {
	fis := make([]byte, 20)
	fis[0], fis[fisFlags] = kind, flags
	le.PutUint16(fis[2:], uint16(p.TFD))
	copy(fis[fisLBA:fisFeaturesHigh], t[fisLBA:])
	copy(fis[fisCount:fisCount+2], t[fisCount:])
	return fis
}

func (p *Port) postRegisters(t taskFile, flags uint8) {
	p.post(atRegisters, p.registers(fisToHost, flags, t))
}

// postDeviceBits reports the queued commands that are done.
func (p *Port) postDeviceBits(done uint32) {
	p.post(atDeviceBits, le.AppendUint32([]byte{fisDeviceBits, flagInterrupt, uint8(p.TFD), uint8(p.TFD >> 8)}, done))
	p.raise(isDeviceBitsFIS)
}

func (p *Port) raise(causes uint32) {
	p.IS |= causes
	p.c.raised = p.c.raised || causes&p.IE != 0
}

// succeed reports that a command is done. Its data is in the guest's memory by now.
func (p *Port) succeed(c command) {
	p.TFD = statusReady
	if c.Task.queued() {
		p.SACT &^= 1 << c.Slot
		p.postDeviceBits(1 << c.Slot)
		return
	}
	// storahci takes this count for the length of the data. The list may have left memory since.
	_ = p.c.bus.Mem.PutUint32(p.headerAt(c.Slot)+headerBytes, c.Bytes)
	if readsByPIO(c.Task[fisCommand]) { // Linux takes the status of these from this FIS
		const endStatus, transferCount = 15, 16
		fis := p.registers(fisPIOSetup, flagInterrupt|flagToHost, c.Task)
		fis[2], fis[endStatus] = statusReady|statusData, statusReady
		le.PutUint16(fis[transferCount:], uint16(min(c.Bytes, logSize)))
		p.post(atPIOSetup, fis)
		p.raise(isPIOSetupFIS)
	}
	p.CI &^= 1 << c.Slot
	p.postRegisters(c.Task, flagInterrupt)
	p.raise(isRegisterFIS)
}

// fail reports an error, and halts the port (section 6.2.2). The command's bit stays in PxCI or
// PxSACT, as do those of the others, which the driver issues again.
func (p *Port) fail(c command, bits uint8) {
	p.cancel()
	p.Halted, p.TFD = true, uint32(bits)<<8|statusReady|statusError
	if c.Task.queued() && !p.isCD {
		p.Failed = failure{c.Task, bits}
		p.postDeviceBits(0)
	} else {
		p.postRegisters(c.Task, flagInterrupt)
		p.raise(isRegisterFIS)
	}
	p.raise(isTaskFileError)
}

package chipset

import (
	"bytes"
	"errors"
)

// FlashBlock is how many bytes of the flash chip are erased at once.
const FlashBlock = 4096

// Commands of Intel's command set (CFI 01h) that edk2 uses: OvmfPkg/QemuFlashFvbServicesRuntimeDxe/QemuFlash.c.
const (
	flashProgram     = 0x10
	flashProgramToo  = 0x40
	flashErase       = 0x20
	flashConfirm     = 0xd0
	flashClearStatus = 0x50
	flashReadStatus  = 0x70

	flashReady = 0x80 // of the status
)

// Cells are the bytes of a flash chip that can be written. The guest reads them as memory, without an exit.
type Cells interface {
	// Bytes returns all of them, for reading.
	Bytes() []byte
	// Store changes some.
	Store(at int, p []byte)
}

// Flash is the part of the firmware's chip that holds its variables. The exported fields are its state.
//
// Each command is done at once. The guest's reads make no exit, so the chip can't answer them with its status as a real one does. It puts
// the status into the one cell that the command "read status" was written to, until the next command. That is where edk2 reads it.
type Flash struct {
	Command  uint8 // the first half of a command of two writes; 0: none
	Status   uint8
	Shows    bool // the status is in the cell ShownAt, in the place of Hidden
	ShownAt  int
	Hidden   uint8
	From, To int // the cells that were programmed since changed was called last

	cells   Cells
	changed func(at int, content []byte)
}

// NewFlash returns a chip that shows its cells. changed is told of them when the guest has come to the end of a series of writes, and
// owns content.
func NewFlash(cells Cells, changed func(at int, content []byte)) *Flash {
	return &Flash{cells: cells, changed: changed}
}

// Write is the guest's write of a byte, at an offset from the chip's start. Cells behind the writable ones ignore it.
func (f *Flash) Write(at int, v uint8) {
	if at < 0 || at >= len(f.cells.Bytes()) {
		return
	}
	if f.Shows {
		f.cells.Store(f.ShownAt, []byte{f.Hidden})
		f.Shows, f.ShownAt, f.Hidden = false, 0, 0
	}
	first := f.Command
	f.Command = 0
	switch {
	case first == flashProgram:
		f.store(at, []byte{v})
	case first == flashErase && v == flashConfirm:
		f.store(at&^(FlashBlock-1), bytes.Repeat([]byte{0xff}, FlashBlock))
		f.tell()
	case v == flashProgram, v == flashProgramToo:
		f.Command = flashProgram
	case v == flashErase:
		f.Command = flashErase
	case v == flashClearStatus:
		f.Status = 0
	case v == flashReadStatus:
		f.Shows, f.ShownAt, f.Hidden = true, at, f.cells.Bytes()[at]
		f.cells.Store(at, []byte{f.Status})
	default: // "read array" ends a series
		f.tell()
	}
}

func (f *Flash) store(at int, p []byte) {
	f.cells.Store(at, p)
	f.Status = flashReady
	if f.From == f.To {
		f.From, f.To = at, at
	}
	f.From, f.To = min(f.From, at), max(f.To, at+len(p))
}

func (f *Flash) tell() {
	if f.From < f.To {
		f.changed(f.From, bytes.Clone(f.cells.Bytes()[f.From:f.To]))
	}
	f.From, f.To = 0, 0
}

// Content is a copy of the writable cells, without the status.
func (f *Flash) Content() []byte {
	b := bytes.Clone(f.cells.Bytes())
	if f.Shows {
		b[f.ShownAt] = f.Hidden
	}
	return b
}

// Validate checks a restored state.
func (f *Flash) Validate() error {
	n := len(f.cells.Bytes())
	if f.ShownAt < 0 || f.ShownAt >= n || f.From < 0 || f.From > f.To || f.To > n {
		return errors.New("flash: cell out of range")
	}
	return nil
}

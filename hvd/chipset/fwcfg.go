package chipset

import (
	"encoding/binary"
	"errors"
	"math/bits"
	"slices"
	"strings"
)

// Ports of the firmware's configuration (QEMU's docs/specs/fw_cfg.rst).
const (
	FirmwareSelector = 0x510 // 2 bytes
	FirmwareData     = 0x511 // 1 byte, the next one of what is selected
	FirmwareDMAHigh  = 0x514 // 4 bytes, big endian: the upper half of a transfer's address
	FirmwareDMALow   = 0x518 // the lower half, which begins the transfer
)

// Items that firmware selects. Files follow from the first one on, in the order of the directory.
const (
	firmwareSignature = 0x00
	firmwareFeatures  = 0x01
	firmwareCPUs      = 0x05
	firmwareDirectory = 0x19
	firmwareFirstFile = 0x20
)

// The ways to the files.
const (
	byPort = 1
	byDMA  = 2
)

// FirmwareFile is something that firmware asks the machine for by name.
type FirmwareFile struct {
	Name string // up to 55 bytes, such as "etc/e820"
	Data []byte
}

// FirmwareConfig hands files to the firmware as QEMU does. The exported fields are its state.
type FirmwareConfig struct {
	Selected uint16
	At       int               // the next byte
	High     uint32            // of the next transfer's address
	Display  [displaySize]byte // the file FirmwareDisplay

	items   map[uint16][]byte
	display uint16 // its item
}

// NewFirmwareConfig returns one that has files, and FirmwareDisplay.
func NewFirmwareConfig(files []FirmwareFile) *FirmwareConfig {
	files = append(slices.Clone(files), FirmwareFile{FirmwareDisplay, make([]byte, displaySize)})
	files = slices.SortedFunc(slices.Values(files), func(a, b FirmwareFile) int { return strings.Compare(a.Name, b.Name) })
	c := &FirmwareConfig{items: map[uint16][]byte{
		firmwareSignature: []byte("QEMU"), firmwareFeatures: {byPort | byDMA, 0, 0, 0}, firmwareCPUs: {1, 0},
	}}
	list := binary.BigEndian.AppendUint32(nil, uint32(len(files)))
	for i, f := range files {
		item := uint16(firmwareFirstFile + i)
		c.items[item] = f.Data
		if f.Name == FirmwareDisplay {
			c.items[item], c.display = c.Display[:], item
		}
		list = binary.BigEndian.AppendUint32(list, uint32(len(f.Data)))
		list = binary.BigEndian.AppendUint16(list, item)
		list = append(list, 0, 0)
		list = append(list, make([]byte, 56)...)
		copy(list[len(list)-56:len(list)-1], f.Name)
	}
	c.items[firmwareDirectory] = list
	return c
}

// SetCPUs tells the firmware how many processors there are, if not one.
func (c *FirmwareConfig) SetCPUs(n uint8) { c.items[firmwareCPUs] = []byte{n, 0} }

// Select stores to the selector.
func (c *FirmwareConfig) Select(item uint16) { c.Selected, c.At = item, 0 }

// Read returns the next byte, 0 behind the end.
func (c *FirmwareConfig) Read() uint8 {
	data := c.items[c.Selected]
	if c.At >= len(data) {
		return 0
	}
	c.At++
	return data[c.At-1]
}

// Bits of a transfer's control word.
const (
	dmaError  = 1
	dmaRead   = 2
	dmaSkip   = 4
	dmaSelect = 8
	dmaWrite  = 16
)

// maxTransfer is the longest transfer, in bytes. Files are much shorter.
const maxTransfer = 1 << 20

// Memory is the guest's memory, for transfers.
type Memory interface {
	Read(addr uint64, p []byte) error
	Write(addr uint64, p []byte) error
}

// WriteDMA stores to one of the two ports of transfers. v is as the processor has it.
func (c *FirmwareConfig) WriteDMA(port uint16, v uint32, m Memory) {
	if v = bits.ReverseBytes32(v); port == FirmwareDMAHigh {
		c.High = v
		return
	}
	at, be := uint64(c.High)<<32|uint64(v), binary.BigEndian
	c.High = 0
	var ask [16]byte // control, length, address
	if m.Read(at, ask[:]) != nil {
		return
	}
	outcome := uint32(dmaError)
	if c.transfer(be.Uint32(ask[:]), be.Uint32(ask[4:]), be.Uint64(ask[8:]), m) {
		outcome = 0
	}
	_ = m.Write(at, be.AppendUint32(nil, outcome)) // a guest that asks from its flash chip gets no answer
}

// transfer copies n bytes between the selected item and memory, and says whether that worked.
func (c *FirmwareConfig) transfer(control, n uint32, addr uint64, m Memory) bool {
	if control&dmaSelect != 0 {
		c.Select(uint16(control >> 16))
	}
	if n > maxTransfer {
		return false
	}
	rest := c.items[c.Selected][c.At:]
	part := rest[:min(len(rest), int(n))]
	switch {
	case control&dmaRead != 0:
		if m.Write(addr, append(slices.Clone(part), make([]byte, int(n)-len(part))...)) != nil {
			return false
		}
	case control&dmaWrite != 0:
		if c.Selected != c.display || len(part) < int(n) || m.Read(addr, part) != nil {
			return false
		}
	case control&dmaSkip == 0:
		return true
	}
	c.At += len(part)
	return true
}

// Validate checks a restored state.
func (c *FirmwareConfig) Validate() error {
	if c.At < 0 || c.At > len(c.items[c.Selected]) {
		return errors.New("firmware configuration: position out of range")
	}
	return nil
}

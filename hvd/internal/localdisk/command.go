package localdisk

import (
	"encoding/binary"
	"reflect"
	"slices"

	"golang.org/x/sys/unix"
)

// A command's memory is one page: the ioctl's argument, and then the buffers that it points to.
const (
	cdbAt, senseAt, dataAt = 128, 256, 512
	senseSize              = 96
)

// ioctl makes a request whose argument holds addresses, and returns the page afterwards. fill gets
// the page and its address. The page is mapped for this call, so the kernel is given no address in
// Go's heap.
//
// No command has a timeout of its own. When one expires, the kernel resets the disk or its
// controller, which a question about its health isn't worth. Host.List limits the wait instead.
func ioctl(fd int, request uintptr, fill func(b []byte, address uint64)) (b []byte, ok bool) {
	b, err := unix.Mmap(-1, 0, page, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		return nil, false
	}
	defer unix.Munmap(b)
	address := reflect.ValueOf(b).Pointer()
	fill(b, uint64(address))
	status, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), request, address)
	return slices.Clone(b), errno == 0 && status == 0
}

// nvmeCommand is struct nvme_passthru_cmd of linux/nvme_ioctl.h.
type nvmeCommand struct {
	Opcode     uint8
	_          [3]byte
	Namespace  uint32
	_          [16]byte
	Data       uint64
	_          uint32
	DataLength uint32
	Dword10    uint32
	_          [28]byte
}

// nvmeHealthLog returns the controller's SMART / Health Information log, or nil.
func nvmeHealthLog(fd int) []byte {
	const adminCommand, getLogPage, healthLog, allNamespaces = 0xc0484e41, 2, 2, 0xffffffff
	b, ok := ioctl(fd, adminCommand, func(b []byte, address uint64) {
		_, _ = binary.Encode(b, binary.NativeEndian, nvmeCommand{ // It fits the page.
			Opcode: getLogPage, Namespace: allNamespaces, Data: address + dataAt, DataLength: nvmeLogSize,
			Dword10: (nvmeLogSize/4-1)<<16 | healthLog,
		})
	})
	if !ok {
		return nil
	}
	return b[dataAt:][:nvmeLogSize]
}

// scsiCommand is struct sg_io_hdr of scsi/sg.h.
type scsiCommand struct {
	Interface, Direction int32
	CDBLength, SenseRoom uint8
	_                    uint16
	DataLength           uint32
	Data, CDB, Sense     uint64
	_                    [27]byte
	SenseLength          uint8
	_                    [12]byte
	Info                 uint32 // Its lowest bit is set unless the command has succeeded.
	_                    uint32
}

// scsi sends a command that reads up to size bytes. It returns those if the command has succeeded,
// and otherwise the sense data, if there is any.
func scsi(fd int, cdb []byte, size uint32) (data, sense []byte) {
	const sgIO, fromDevice, tries = 0x2285, -3, 3
	// A disk fails one command for each event that it has to report, such as its new size.
	for range tries {
		b, ok := ioctl(fd, sgIO, func(b []byte, address uint64) {
			copy(b[cdbAt:], cdb)
			_, _ = binary.Encode(b, binary.NativeEndian, scsiCommand{ // It fits the page.
				Interface: 'S', Direction: fromDevice, CDBLength: uint8(len(cdb)), SenseRoom: senseSize,
				DataLength: size, Data: address + dataAt, CDB: address + cdbAt, Sense: address + senseAt,
			})
		})
		if !ok {
			return nil, nil
		}
		var c scsiCommand
		_, _ = binary.Decode(b, binary.NativeEndian, &c)
		if c.Info&1 == 0 {
			return b[dataAt:][:size], nil
		}
		if sense = b[senseAt:][:c.SenseLength]; !unitAttention(sense) {
			break
		}
	}
	return nil, sense
}

// The SCSI commands, from SBC-4, SPC-5 and SAT-4.
var (
	readCapacity16 = []byte{0x9e, 0x10, 13: 32, 15: 0}
	// This is LOG SENSE for the Informational Exceptions page.
	readExceptions = []byte{0x4d, 2: 0x40 | exceptionsPage, 8: 64, 9: 0}
	// This is ATA's SMART RETURN STATUS in ATA PASS-THROUGH (16). It moves no data, and CK_COND asks
	// for the disk's registers as sense data.
	smartReturnStatus = []byte{0x85, 3 << 1, 0x2c, 4: 0xda, 10: 0x4f, 12: 0xc2, 14: 0xb0, 15: 0}
)

// scsiBytes returns the size that a SCSI disk reports now, or 0.
func scsiBytes(fd int) int64 {
	data, _ := scsi(fd, readCapacity16, 32)
	if data == nil {
		return 0
	}
	return int64(binary.BigEndian.Uint64(data)+1) * int64(binary.BigEndian.Uint32(data[8:]))
}

package target

import (
	"encoding/binary"
	"fmt"

	"github.com/duet-ft/duet/hvd/internal/pdu"
)

var be = binary.BigEndian

// status is a SCSI status other than GOOD, as the error of a command.
type status byte

const (
	statusCheckCondition status = 0x02
	statusConflict       status = 0x18
	statusTaskSetFull    status = 0x28
	statusTaskAborted    status = 0x40
)

func (s status) Error() string { return fmt.Sprintf("SCSI status %#02x", byte(s)) }

// sense is a CHECK CONDITION as the error of a command: sense key, ASC and ASCQ, a byte each.
type sense uint32

const (
	senseUnreadable     sense = 0x031100
	senseShortData      sense = 0x050e03 // INVALID FIELD IN COMMAND INFORMATION UNIT
	senseUnknownCommand sense = 0x052000
	senseOutOfRange     sense = 0x052100
	senseBadCDB         sense = 0x052400
	senseNoUnit         sense = 0x052500
	senseBadParameter   sense = 0x052600
	senseBadRelease     sense = 0x052604
	senseNoRoom         sense = 0x055504 // INSUFFICIENT REGISTRATION RESOURCES
	attentionReset      sense = 0x062903
	attentionCapacity   sense = 0x062a09
	senseDataLost       sense = 0x0b4705 // PROTOCOL SERVICE CRC ERROR
	senseMiscompare     sense = 0x0e1d00
)

func (s sense) Error() string { return fmt.Sprintf("sense %06x", uint32(s)) }

// data returns the data segment of a SCSI response: a length, then sense data in fixed format.
func (s sense) data() []byte {
	return []byte{1: 18, 2: 0x70, 4: byte(s >> 16), 9: 10, 14: byte(s >> 8), 15: byte(s), 19: 0}
}

// badField is INVALID FIELD IN CDB with the number of the byte. That tells an unknown service
// action, in byte 1, from a wrong argument.
type badField byte

func (f badField) Error() string { return senseBadCDB.Error() }

func (f badField) data() []byte {
	b := senseBadCDB.data()
	b[17], b[19] = 0xc0, byte(f)
	return b
}

// access is what a reservation has to allow for a command (SPC-4 table 66, SBC-3 table 13).
type access byte

const (
	unrestricted access = iota
	reads
	writes
)

// operation is a command that the target offers.
type operation struct {
	// usage is the CDB's usage data (SPC-4, section 6.35.3): the operation code, the service
	// action if there is one, and all other bits that may be set.
	usage  string
	action bool
	access access
	// size checks the CDB. It returns the bytes to take from the initiator, and how many more the
	// command needs in memory. Without it, both are 0.
	size func(*task) (out, more int, err error)
	run  func(*task) ([]byte, error)
}

// Fields of CDBs, for usage data.
const (
	ff2 = "\xff\xff"
	ff4 = ff2 + ff2
	// The bytes behind the flags: address, number of blocks, group number and control.
	range10 = ff4 + "\x1f" + ff2 + "\x00"
	range16 = ff4 + ff4 + ff4 + "\x1f\x00"
)

// operations has what Duet's initiator sends, and what libiscsi's suite needs to test that.
var operations []operation

func init() { // not an initializer, since reportOperations refers to the table
	operations = []operation{
		{usage: "\x00\x00\x00\x00\x00\x00", run: func(*task) ([]byte, error) { return nil, nil }},
		{usage: "\x12\x01\xff" + ff2 + "\x00", run: (*task).inquiry},
		{usage: "\x1a\x08\xff\xff\xff\x00", access: reads, run: (*task).modeSense},
		{usage: "\x25\x00" + ff4 + "\x00\x00\x01\x00", run: (*task).capacity10},
		{usage: "\x28\x18" + range10, access: reads, size: (*task).readSize, run: (*task).readBlocks},
		{usage: "\x2a\x18" + range10, access: writes, size: (*task).writeSize, run: (*task).writeBlocks},
		{usage: "\x35\x06" + range10, access: writes, run: (*task).synchronize},
		{usage: "\x41\x18" + range10, access: writes, size: (*task).sameSize, run: (*task).writeSame},
		{usage: "\x42\x01\x00\x00\x00\x00\x1f" + ff2 + "\x00", access: writes, size: (*task).unmapSize, run: (*task).unmap},
		{usage: "\x88\x18" + range16, access: reads, size: (*task).readSize, run: (*task).readBlocks},
		{usage: "\x89\x18" + ff4 + ff4 + "\x00\x00\x00\xff\x1f\x00", access: writes, size: (*task).swapSize, run: (*task).swap},
		{usage: "\x8a\x18" + range16, access: writes, size: (*task).writeSize, run: (*task).writeBlocks},
		{usage: "\x91\x06" + range16, access: writes, run: (*task).synchronize},
		{usage: "\x93\x19" + range16, access: writes, size: (*task).sameSize, run: (*task).writeSame},
		{usage: "\x9e\x10" + ff4 + ff4 + ff4 + "\x01\x00", action: true, run: (*task).capacity16},
		{usage: "\xa0\x00\x02\x00\x00\x00" + ff4 + "\x00\x00", run: (*task).reportLUNs},
		{usage: "\xa3\x0c\x87\xff" + ff2 + ff4 + "\x00\x00", action: true, run: (*task).reportOperations},
	}
	for action := range byte(4) {
		operations = append(operations, operation{
			usage: string([]byte{0x5e, action}) + "\x00\x00\x00\x00\x00" + ff2 + "\x00", action: true,
			size: func(*task) (int, int, error) { return 0, maxStatus, nil }, run: (*task).reserveIn,
		})
	}
	for action := range byte(7) {
		operations = append(operations, operation{
			usage: string([]byte{0x5f, action}) + "\xff\x00\x00" + ff4 + "\x00", action: true,
			size: (*task).reserveSize, run: (*task).reserveOut,
		})
	}
}

// lookup finds an operation. If there is none, known says that only the service action is wrong.
func lookup(code byte, action uint16) (op *operation, known bool) {
	for i := range operations {
		if op := &operations[i]; op.usage[0] == code {
			if known = true; !op.action || uint16(op.usage[1]) == action {
				return op, true
			}
		}
	}
	return nil, known
}

// plan decodes the CDB, and finds how many bytes the command takes and needs.
func (k *task) plan() {
	need, more, err := k.decode()
	if k.refusal = err; err != nil {
		return
	}
	k.need, k.want, k.charge = need, min(need, k.expected(pdu.FlagWrite)), more
	if k.want > 0 {
		k.charge += 1 << sizeClass(k.want)
	}
}

func (k *task) decode() (out, more int, err error) {
	cdb := k.cdb()
	op, known := lookup(cdb[0], uint16(cdb[1]&0x1f))
	switch k.op = op; {
	case !k.forUnit():
		return 0, 0, senseNoUnit
	case !known:
		return 0, 0, senseUnknownCommand
	case op == nil:
		return 0, 0, badField(1)
	}
	for i := range len(op.usage) {
		if cdb[i]&^op.usage[i] != 0 {
			return 0, 0, badField(i)
		}
	}
	if op.size == nil {
		return 0, 0, nil
	}
	return op.size(k)
}

// exactly returns n if that is what the initiator sends. Only a WRITE makes sense with other data.
func (k *task) exactly(n int) (int, error) {
	if k.expected(pdu.FlagWrite) != n {
		return 0, senseBadCDB
	}
	return n, nil
}

// cut applies a CDB's allocation length.
func cut[N uint8 | uint16 | uint32](b []byte, allocation N) ([]byte, error) {
	return b[:min(len(b), int(allocation))], nil
}

package cd

import (
	"errors"
	"fmt"
)

// cdb is a command, filled up with zeros.
type cdb [16]byte

func (c cdb) u16(at int) int { return int(be.Uint16(c[at:])) }

func (c cdb) u32(at int) uint64 { return uint64(be.Uint32(c[at:])) }

// Operation codes, of SPC-3, SBC-3 and MMC-5.
const (
	opTestUnitReady   = 0x00
	opRequestSense    = 0x03
	opRead6           = 0x08
	opWrite6          = 0x0a
	opInquiry         = 0x12
	opModeSense6      = 0x1a
	opStartStop       = 0x1b
	opPrevent         = 0x1e
	opReadCapacity    = 0x25
	opRead10          = 0x28
	opWrite10         = 0x2a
	opSeek            = 0x2b
	opSynchronize     = 0x35
	opReadTOC         = 0x43
	opConfiguration   = 0x46
	opEventStatus     = 0x4a
	opDiscInformation = 0x51
	opTrackInfo       = 0x52
	opModeSense10     = 0x5a
	opRead16          = 0x88
	opWrite16         = 0x8a
	opReportLUNs      = 0xa0
	opRead12          = 0xa8
	opWrite12         = 0xaa
	opDiscStructure   = 0xad
	opSetSpeed        = 0xbb
	opMechanism       = 0xbd
	opReadCD          = 0xbe
)

// sense is why a command failed: sense key, additional code and qualifier. The zero value is success.
type sense struct{ Key, Code, Qualifier uint8 }

var (
	senseNoDisc = sense{2, 0x3a, 2} // medium not present, tray open
	senseEmpty  = sense{2, 0x3a, 1} // medium not present, tray closed
	// senseFailed is for a volume that failed. After a medium error near the end, Linux's sr would take the disc for shorter from then on.
	senseFailed    = sense{4, 0x44, 0}
	senseBadOp     = sense{5, 0x20, 0}
	senseBadBlock  = sense{5, 0x21, 0}
	senseBadField  = sense{5, 0x24, 0}
	senseNoUnit    = sense{5, 0x25, 0}
	senseWrongDisc = sense{5, 0x30, 2} // cannot read medium, incompatible format
	senseNotSaved  = sense{5, 0x39, 0}
	senseLocked    = sense{5, 0x53, 2}
	senseNewDisc   = sense{6, 0x28, 0}
	senseWasReset  = sense{6, 0x29, 3}
	senseNexusLost = sense{6, 0x29, 7}
	senseProtected = sense{7, 0x27, 0}
)

// data is the sense in the fixed format (SPC-3 section 4.5.3). edk2's ScsiDiskDxe overlooks one of less than 18 bytes.
func (s sense) data() []byte {
	return []byte{0: 0x70, 2: s.Key, 7: 10, 12: s.Code, 13: s.Qualifier, 17: 0}
}

// outcome is what a command leads to: a failure, data, blocks to read, or just success.
type outcome struct {
	sense        sense
	data         []byte
	first, count uint32
}

func fail(s sense) outcome { return outcome{sense: s} }

// give answers with as much of data as the command's allocation length allows.
func give(data []byte, allowed int) outcome { return outcome{data: data[:min(len(data), allowed)]} }

// Media events of GET EVENT STATUS NOTIFICATION.
const (
	eventNewDisc = 2
	eventRemoved = 3
)

// drive is the logical unit. The exported fields are its state.
type drive struct {
	Open      bool   `json:",omitempty"` // the tray
	Locked    bool   `json:",omitempty"`
	Event     uint8  `json:",omitempty"` // that the guest hasn't asked for yet
	Attention sense  `json:",omitzero"`  // what the next command fails with
	Medium    Medium `json:",omitzero"`

	blocks uint32 // see size
	serial string
	onSATA bool
}

// reset forgets what a driver has set and what it had yet to hear, and has the next command fail with attention, if that is one.
// That the host has changed the disc is never forgotten: the guest would take it for the old one.
func (v *drive) reset(attention sense) {
	v.Locked = false
	if v.Medium.Changes <= 1 {
		v.Event = 0
	}
	if v.Medium.Changes <= 1 || v.Attention != senseNewDisc {
		v.Attention = attention
	}
}

func (v *drive) validate() error {
	switch v.Attention {
	case sense{}, senseNewDisc, senseWasReset, senseNexusLost:
	default:
		return fmt.Errorf("unknown unit attention %v", v.Attention)
	}
	if v.Event != 0 && v.Event != eventNewDisc && v.Event != eventRemoved {
		return errors.New("unknown event")
	}
	return v.Medium.check()
}

// has says whether count blocks from first on lie on the disc.
func (v *drive) has(first, count uint64) bool {
	return first <= uint64(v.size()) && count <= uint64(v.size())-first
}

// noUnit is the answer of the target for a logical unit that it doesn't have (SAM-5, "incorrect logical unit").
func noUnit(c cdb) outcome {
	switch c[0] {
	case opInquiry:
		b := inquiryData()
		b[0], b[1] = 0x7f, 0
		return give(b, c.u16(3))
	case opReportLUNs:
		return reportLUNs(c)
	case opRequestSense:
		return give(senseNoUnit.data(), int(c[4]))
	}
	return fail(senseNoUnit)
}

// execute carries out a command. Those that a unit attention doesn't hold up come first, then those that need no disc.
func (v *drive) execute(c cdb) outcome {
	switch c[0] {
	case opInquiry:
		return v.inquiry(c)
	case opReportLUNs:
		return reportLUNs(c)
	case opConfiguration:
		return v.configuration(c)
	case opEventStatus:
		return v.eventStatus(c)
	}
	attention := v.Attention
	v.Attention = sense{}
	if c[0] == opRequestSense { // a failed command had its sense data in its response, so none is left of it
		if attention == (sense{}) {
			attention = v.absent()
		}
		return give(attention.data(), int(c[4]))
	}
	if attention != (sense{}) {
		return fail(attention)
	}
	switch c[0] {
	case opModeSense6, opModeSense10:
		return v.modeSense(c)
	case opStartStop:
		return v.startStop(c)
	case opPrevent:
		if c[4]&2 == 0 { // the persistent kind only keeps the drive's button from working, and it has none
			v.Locked = c[4]&1 != 0
		}
		return outcome{}
	case opMechanism:
		return give([]byte{1: bit(v.Open, 0x10), 7: 0}, c.u16(8))
	case opSetSpeed:
		return outcome{}
	}
	do, ok := withDisc[c[0]]
	switch {
	case !ok:
		return fail(senseBadOp)
	case v.absent() != sense{}:
		return fail(v.absent())
	}
	return do(v, c)
}

// withDisc are the commands that need the disc.
var withDisc = map[uint8]func(*drive, cdb) outcome{
	opTestUnitReady:   succeed,
	opSynchronize:     succeed,
	opSeek:            func(v *drive, c cdb) outcome { return v.read(c.u32(2), 0) },
	opRead6:           func(v *drive, c cdb) outcome { return v.read(c.u32(0)&0x1fffff, uint64(c[4]-1)+1) }, // 0 means 256
	opRead10:          func(v *drive, c cdb) outcome { return v.read(c.u32(2), uint64(c.u16(7))) },
	opRead12:          func(v *drive, c cdb) outcome { return v.read(c.u32(2), c.u32(6)) },
	opRead16:          func(v *drive, c cdb) outcome { return v.read(be.Uint64(c[2:]), c.u32(10)) },
	opReadCD:          (*drive).readCD,
	opReadCapacity:    (*drive).capacity,
	opReadTOC:         (*drive).contents,
	opDiscInformation: (*drive).discInformation,
	opTrackInfo:       (*drive).trackInformation,
	opDiscStructure:   (*drive).structure,
	opWrite6:          protected,
	opWrite10:         protected,
	opWrite12:         protected,
	opWrite16:         protected,
}

func succeed(*drive, cdb) outcome { return outcome{} }

func protected(*drive, cdb) outcome { return fail(senseProtected) }

// bit is mask if on, else 0.
func bit(on bool, mask uint8) uint8 {
	if on {
		return mask
	}
	return 0
}

func (v *drive) read(first, count uint64) outcome {
	if first >= uint64(v.size()) || !v.has(first, count) {
		return fail(senseBadBlock)
	}
	return outcome{first: uint32(first), count: uint32(count)}
}

// readCD is READ CD for the user data of mode 1, which is all that an image has.
func (v *drive) readCD(c cdb) outcome {
	const anyKind, mode1, userData = 0, 2, 0x10
	if kind := c[1] >> 2 & 7; kind != anyKind && kind != mode1 || c[9] != userData || c[10]&7 != 0 {
		return fail(senseBadField)
	}
	return v.read(c.u32(2), c.u32(5)&0xffffff)
}

// startStop is START STOP UNIT, of which only the tray matters.
func (v *drive) startStop(c cdb) outcome {
	const start, tray, power = 1, 2, 0xf0
	open := c[4]&start == 0
	switch {
	case c[4]&power != 0:
	case c[4]&tray == 0:
		if !open {
			return fail(v.absent())
		}
	case open == v.Open:
	case open && v.Locked:
		return fail(senseLocked)
	case v.size() == 0:
		v.Open = open
	case open:
		v.Open, v.Event = true, eventRemoved
	default:
		v.Open, v.Event, v.Attention = false, eventNewDisc, senseNewDisc
	}
	return outcome{}
}

// eventStatus is GET EVENT STATUS NOTIFICATION, by which Linux polls the drive. It has events of the class media only.
func (v *drive) eventStatus(c cdb) outcome {
	const polled, media, none = 1, 4, 0x80
	allowed := c.u16(7)
	switch {
	case c[1]&polled == 0:
		return fail(senseBadField)
	case c[4]&(1<<media) == 0:
		return give([]byte{0, 2, none, 1 << media}, allowed)
	}
	b := []byte{0, 6, media, 1 << media, v.Event, bit(v.Open, 1) | bit(v.absent() == sense{}, 2), 0, 0}
	if allowed > 4 { // who asks for the header only hasn't heard it
		v.Event = 0
	}
	return give(b, allowed)
}

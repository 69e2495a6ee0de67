package target

import (
	"crypto/sha256"
	"math"
	"math/bits"
)

// The commands by which the logical unit describes itself.

// physicalBlock is what disks write without reading first.
const physicalBlock = 4096

// inquiry is SPC-4, section 6.6.
func (k *task) inquiry() ([]byte, error) {
	cdb := k.cdb()
	var b []byte
	if cdb[1] == 0 && cdb[2] == 0 {
		b = make([]byte, 96)
		copy(b, []byte{2: 6, 3: 0x12, 4: 96 - 5, 7: 0x02}) // SPC-4, HISUP, CMDQUE
		copy(b[8:], "DUET    Mirror          1   ")
		copy(b[58:], "\x00\xa0\x09\x60\x04\x60\x04\xc0") // SAM-5, iSCSI, SPC-4, SBC-3
	} else if page := k.vitalPage(cdb[2]); cdb[1] != 0 && page != nil {
		b = append([]byte{0, cdb[2], 0, byte(len(page))}, page...)
	} else {
		return nil, senseBadCDB
	}
	return cut(b, be.Uint16(cdb[3:]))
}

// vitalPage returns a page of vital product data without its header, or nil.
func (t *Target) vitalPage(page byte) []byte {
	bs := uint32(t.cfg.BlockSize)
	switch page {
	case 0x00:
		return []byte{0x00, 0x80, 0x83, 0xb0, 0xb1, 0xb2}
	case 0x80:
		return []byte(t.cfg.Serial)
	case 0x83: // a locally assigned NAA name
		sum := sha256.Sum256([]byte(t.cfg.Serial))
		sum[0] = 0x30 | sum[0]&0x0f
		return append([]byte{1, 3, 0, 8}, sum[:8]...)
	case 0xb0: // block limits (SBC-3, section 6.5.3)
		b := make([]byte, 60)
		b[1] = byte(maxSwap / bs)
		be.PutUint16(b[2:], uint16(physicalBlock/bs))
		be.PutUint32(b[4:], MaxTransfer/bs)
		be.PutUint32(b[16:], MaxZero/bs)
		be.PutUint32(b[20:], maxUnmapRanges)
		be.PutUint32(b[24:], physicalBlock/bs)
		be.PutUint64(b[32:], uint64(MaxZero/bs))
		return b
	case 0xb1: // block device characteristics: none is reported
		return make([]byte, 60)
	case 0xb2:
		// LBPU, LBPWS, LBPWS10, LBPRZ and ANC_SUP. The unit is resource provisioned, not thin:
		// an unmapped block keeps its space.
		return []byte{0, 0xe6, 1, 0}
	}
	return nil
}

// modePages are the caching page with WCE, and the control page with TST=0, unrestricted
// reordering and TAS. Nothing in them can be changed.
var modePages = [][]byte{
	{0x08, 18, 0x04, 19: 0},
	{0x0a, 10, 0x00, 0x10, 0x00, 0x40, 11: 0},
}

// modeSense is MODE SENSE(6) (SPC-4, section 6.11). It returns no block descriptor.
func (k *task) modeSense() ([]byte, error) {
	const changeable, saved, allPages = 1, 3, 0x3f
	cdb := k.cdb()
	control, code := cdb[2]>>6, cdb[2]&allPages
	b := []byte{0, 0, 0x10, 0} // DPOFUA
	for _, page := range modePages {
		if code == page[0] || code == allPages {
			if b = append(b, page...); control == changeable {
				clear(b[len(b)-len(page)+2:])
			}
		}
	}
	if len(b) == 4 || control == saved || cdb[3] != 0 && cdb[3] != 0xff {
		return nil, senseBadCDB
	}
	b[0] = byte(len(b) - 1)
	return cut(b, cdb[4])
}

func (k *task) capacity10() ([]byte, error) {
	b := be.AppendUint32(nil, uint32(min(k.blocks.Load()-1, math.MaxUint32)))
	return be.AppendUint32(b, uint32(k.cfg.BlockSize)), nil
}

func (k *task) capacity16() ([]byte, error) {
	b := make([]byte, 32)
	be.PutUint64(b, k.blocks.Load()-1)
	be.PutUint32(b[8:], uint32(k.cfg.BlockSize))
	b[13] = byte(bits.TrailingZeros(uint(physicalBlock / k.cfg.BlockSize)))
	b[14] = 0xc0 // LBPME, LBPRZ
	return cut(b, be.Uint32(k.cdb()[10:]))
}

func (k *task) reportLUNs() ([]byte, error) {
	return cut([]byte{3: 8, 15: 0}, be.Uint32(k.cdb()[6:]))
}

// reportOperations is REPORT SUPPORTED OPERATION CODES (SPC-4, section 6.35).
func (k *task) reportOperations() ([]byte, error) {
	cdb := k.cdb()
	var timeouts []byte // a descriptor that states none
	if cdb[2]&0x80 != 0 {
		timeouts = []byte{1: 10, 11: 0}
	}
	b := make([]byte, 4)
	op, known := lookup(cdb[3], be.Uint16(cdb[4:]))
	hasActions := known && (op == nil || op.action)
	switch option := cdb[2] & 7; {
	case option == 0:
		for _, op := range operations {
			d := []byte{0: op.usage[0], 5: cdb[2] >> 7 << 1, 7: byte(len(op.usage))}
			if op.action {
				d[3], d[5] = op.usage[1], d[5]|1
			}
			b = append(append(b, d...), timeouts...)
		}
		be.PutUint32(b, uint32(len(b)-4))
	case option > 3, option == 1 && hasActions, option == 2 && known && !hasActions:
		return nil, badField(2)
	case op == nil:
		b[1] = 1 // not supported
	default:
		b[1], b[3] = cdb[2]&0x80|3, byte(len(op.usage))
		b = append(append(b, op.usage...), timeouts...)
	}
	return cut(b, be.Uint32(cdb[6:]))
}

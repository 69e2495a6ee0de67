package ahci

import (
	"fmt"

	"github.com/duet-ft/duet/hvd/virtio/blk"
)

// logSize is that of the drive's identity and of a page of its logs, whatever its sectors' size.
const logSize = 512

// identity is the data of IDENTIFY DEVICE (ATA8-ACS section 7.16) or of IDENTIFY PACKET DEVICE.
type identity [logSize / 2]uint16

// valid marks several of its words as filled in.
const valid = 1 << 14

// text stores a string of so many words, each with its first character in the high byte.
func (id *identity) text(at, words int, s string) {
	s = fmt.Sprintf("%-*s", 2*words, s)
	for i := range words {
		id[at+i] = uint16(s[2*i])<<8 | uint16(s[2*i+1])
	}
}

func (id *identity) number(at, words int, n uint64) {
	for i := range words {
		id[at+i] = uint16(n >> (16 * i))
	}
}

func (id *identity) bytes() []byte {
	const hasChecksum = 0xa5
	id[255] = hasChecksum
	b := make([]byte, 0, logSize)
	for _, word := range id {
		b = le.AppendUint16(b, word)
	}
	return summed(b)
}

// summed sets the last byte so that all add up to zero.
func summed(page []byte) []byte {
	for _, b := range page[:logSize-1] {
		page[logSize-1] -= b
	}
	return page
}

// identify has what both kinds of drive report.
func (p *Port) identify(model string) *identity {
	const kind, multiword, ultra = 0xf8, 0x20, 0x40
	id := &identity{
		49: 1<<11 | 1<<9 | 1<<8, // IORDY, LBA, DMA
		50: valid,
		53: 1<<2 | 1<<1, // words 64 to 70 and 88 are filled in
		63: 0x07 | flag(p.Mode&kind == multiword, uint16(0x100)<<(p.Mode&7)),
		64: 0x03, 65: 120, 66: 120, 67: 120, 68: 120, // PIO modes and cycle times
		76: 0x0e,   // 1.5 to 6 Gbit/s
		80: 0x01f0, // ATA-4 to ATA8-ACS
		82: 1 << 3, // power management
		83: valid,
		84: valid,
		85: 1 << 3, // 85 to 87 have those of 82 to 84 that are on
		87: valid,
		88: 0x7f | flag(p.Mode&kind == ultra, uint16(0x100)<<(p.Mode&7)),
	}
	id.text(10, 10, p.cfg.Serial)
	id.text(23, 4, "1.0")
	id.text(27, 20, model)
	return id
}

func (p *Port) identifyCD() []byte {
	const packets, resets = 1 << 4, 1 << 9
	id := p.identify("DUET CD-ROM")
	id[0] = 0x85c0 // ATAPI, a removable CD, packets of 12 bytes
	id[82] |= packets | resets
	id[85] |= packets | resets
	return id.bytes()
}

func (p *Port) identifyDisk() []byte {
	const (
		heads, perTrack, mostCylinders = 16, 63, 16383
		multiple                       = 16
		ncq, cache                     = 1 << 8, 1 << 5
		ext, flushes                   = 1 << 10, 3 << 12
		logs, fua                      = 1 << 5, 1 << 6
	)
	id, blocks := p.identify("DUET DISK"), p.blocks()
	id[0] = 1 << 6 // not removable
	id[1], id[3], id[6] = uint16(min(max(1, blocks/(heads*perTrack)), mostCylinders)), heads, perTrack
	id[47], id[59] = 0x8000|multiple, 0x100|multiple
	id.number(60, 2, min(blocks, 1<<28-1))
	id.number(100, 4, blocks)
	id[75] = slots - 1
	id[76] |= ncq
	id[82] |= cache
	id[85] |= flag[uint16](!p.WriteThrough, cache)
	id[83], id[86] = valid|ext|flushes, ext|flushes
	id[84], id[87] = valid|logs|fua, valid|logs|fua
	id[217] = 1 // it doesn't rotate, so Windows trims it instead of defragmenting it
	if p.trims() {
		id[105], id[169] = maxTrimBlocks, 1
	}
	id.sectorSizes(p.cfg)
	return id.bytes()
}

func (id *identity) sectorSizes(cfg blk.Config) {
	const severalLogical, longLogical = 1 << 13, 1 << 12
	exponent, aligned := cfg.Shape.Physical(cfg.LogicalBlock())
	id[106] = valid | flag[uint16](exponent > 0, severalLogical) | flag[uint16](cfg.Native4K, longLogical) | uint16(exponent)
	if cfg.Native4K {
		id.number(117, 2, uint64(cfg.LogicalBlock()/2))
	}
	id[209] = valid | -uint16(aligned)&(1<<exponent-1) // where sector 0 lies in its physical one
}

// readLog is READ LOG EXT. There is the directory, and the log that names a queued command that has
// failed.
func (p *Port) readLog(c *command, t table) (failed uint8) {
	const directory, queueError, noneQueued = 0x00, 0x10, 0x80
	address, count := c.Task.addressed(lba48) // the page's number is in its upper bytes
	page := make([]byte, logSize)
	switch {
	case count != 1:
		return errAborted
	case address == directory:
		page[0], page[2*queueError] = 1, 1 // its version; that log's pages
	case address == queueError && p.Failed.Error == 0:
		page[0] = noneQueued
		summed(page)
	case address == queueError:
		copy(page[fisLBA:fisCount+2], p.Failed.Task[fisLBA:])
		page[0], page[2], page[3] = p.Failed.Task.tag(), statusReady|statusError, p.Failed.Error
		p.Failed = failure{}
		summed(page)
	default:
		return errAborted
	}
	return t.give(c, page)
}

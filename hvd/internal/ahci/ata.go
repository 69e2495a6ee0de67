package ahci

import (
	"cmp"

	"github.com/duet-ft/duet/hvd/virtio"
	"github.com/duet-ft/duet/hvd/virtio/blk"
)

// Commands of ATA8-ACS, beside those in transfers.
const (
	opDataSet        = 0x06
	opDeviceReset    = 0x08
	opReadLog        = 0x2f
	opSetGeometry    = 0x91
	opPacket         = 0xa0
	opIdentifyPacket = 0xa1
	opSetMultiple    = 0xc6
	opStandbyNow     = 0xe0
	opIdleNow        = 0xe1
	opStandby        = 0xe2
	opIdle           = 0xe3
	opCheckPower     = 0xe5
	opSleep          = 0xe6
	opFlush          = 0xe7
	opFlushExt       = 0xea
	opIdentify       = 0xec
	opSetFeatures    = 0xef
	opFreezeSecurity = 0xf5
)

// How a command addresses and moves its sectors.
const (
	lba28  = 1 << iota
	lba48  // and a count of 16 bits
	queued // as lba48, with the count in the features' place
	pio
	forced // FUA
	verify // no data
)

// transfers are the commands that name sectors, by their codes.
var transfers = [256]struct {
	op  blk.Op
	how uint8
}{
	0x20: {blk.OpRead, lba28 | pio},           // READ SECTORS
	0x24: {blk.OpRead, lba48 | pio},           // READ SECTORS EXT
	0x25: {blk.OpRead, lba48},                 // READ DMA EXT
	0x29: {blk.OpRead, lba48 | pio},           // READ MULTIPLE EXT
	0x30: {blk.OpWrite, lba28 | pio},          // WRITE SECTORS
	0x34: {blk.OpWrite, lba48 | pio},          // WRITE SECTORS EXT
	0x35: {blk.OpWrite, lba48},                // WRITE DMA EXT
	0x39: {blk.OpWrite, lba48 | pio},          // WRITE MULTIPLE EXT
	0x3d: {blk.OpWrite, lba48 | forced},       // WRITE DMA FUA EXT
	0x40: {blk.OpRead, lba28 | verify},        // READ VERIFY SECTORS
	0x42: {blk.OpRead, lba48 | verify},        // READ VERIFY SECTORS EXT
	0x60: {blk.OpRead, queued},                // READ FPDMA QUEUED
	0x61: {blk.OpWrite, queued},               // WRITE FPDMA QUEUED
	0xc4: {blk.OpRead, lba28 | pio},           // READ MULTIPLE
	0xc5: {blk.OpWrite, lba28 | pio},          // WRITE MULTIPLE
	0xc8: {blk.OpRead, lba28},                 // READ DMA
	0xca: {blk.OpWrite, lba28},                // WRITE DMA
	0xce: {blk.OpWrite, lba48 | pio | forced}, // WRITE MULTIPLE FUA EXT
}

const (
	deviceLBA = 1 << 6
	deviceFUA = 1 << 7 // of a queued write

	// maxTrimBlocks is how many blocks of 64 ranges one TRIM may have. Linux sends a whole sector.
	maxTrimBlocks = 8
)

func readsByPIO(op uint8) bool {
	x := transfers[op]
	return x.op == blk.OpRead && x.how&pio != 0 || op == opIdentify || op == opIdentifyPacket || op == opReadLog
}

// beginATA prepares a disk's command, or carries it out if it needs no request. It returns the
// error bits.
func (p *Port) beginATA(c *command, t table) (failed uint8) {
	switch op := c.Task[fisCommand]; op {
	case opIdentify:
		return t.give(c, p.identifyDisk())
	case opReadLog:
		return p.readLog(c, t)
	case opDataSet:
		return p.beginTrim(c, t)
	case opFlush, opFlushExt, opStandbyNow, opStandby, opSleep: // the power may go after the last three
		c.Flush = true
	case opSetMultiple, opSetGeometry, opFreezeSecurity:
	default:
		if transfers[op].how != 0 {
			return p.beginTransfer(c, t)
		}
		return p.beginCommon(c)
	}
	return 0
}

// beginCommon carries out the commands that both kinds of drive have.
func (p *Port) beginCommon(c *command) (failed uint8) {
	switch c.Task[fisCommand] {
	case opSetFeatures:
		return p.setFeatures(c)
	case opCheckPower:
		c.Task[fisCount] = 0xff // active
	case opDeviceReset: // only ATAPI has it, but GRUB can't recover from a disk's error without
		copy(c.Task[fisLBA:], new(p.signatureTask())[fisLBA:])
	case opIdleNow, opIdle, opStandbyNow, opStandby, opSleep:
	default:
		return errAborted
	}
	return 0
}

func (p *Port) setFeatures(c *command) (failed uint8) {
	const cacheOn, transferMode, keepSettings, cacheOff, revertSettings = 0x02, 0x03, 0x66, 0x82, 0xcc
	switch c.Task[fisFeatures] {
	case cacheOn:
		p.WriteThrough = false
	case cacheOff:
		p.WriteThrough, c.Flush = true, !p.isCD
	case transferMode:
		p.Mode = c.Task[fisCount]
	case keepSettings, revertSettings:
	default:
		return errAborted
	}
	return 0
}

// blocks is the size of the disk in its logical sectors, as far as ATA can address them.
func (p *Port) blocks() uint64 { return min(p.cfg.Sectors/p.sectorsPerBlock(), 1<<48-1) }

func (p *Port) sectorsPerBlock() uint64 { return uint64(p.cfg.LogicalBlock() / blk.SectorSize) }

// addressed returns the logical sectors that a task names.
func (t taskFile) addressed(how uint8) (first, count uint64) {
	first = uint64(le.Uint32(t[fisLBA:]) & 0xffffff)
	if how&lba28 != 0 {
		return first | uint64(t[fisDevice]&0xf)<<24, cmp.Or(uint64(t[fisCount]), 1<<8)
	}
	count = uint64(le.Uint16(t[fisCount:]))
	if how&queued != 0 {
		count = uint64(t[fisFeaturesHigh])<<8 | uint64(t[fisFeatures])
	}
	return first | uint64(le.Uint32(t[fisLBAHigh:])&0xffffff)<<24, cmp.Or(count, 1<<16)
}

func (p *Port) beginTransfer(c *command, t table) (failed uint8) {
	x, device := transfers[c.Task[fisCommand]], c.Task[fisDevice]
	first, count := c.Task.addressed(x.how)
	switch {
	case x.how&lba28 != 0 && device&deviceLBA == 0, x.op == blk.OpWrite && p.cfg.ReadOnly:
		return errAborted
	case first+count > p.blocks():
		return errNoSector
	case x.how&verify != 0:
		return 0
	}
	c.Flush = x.op == blk.OpWrite && (p.WriteThrough || x.how&forced != 0 || x.how&queued != 0 && device&deviceFUA != 0)
	return t.transfer(c, x.op, first*p.sectorsPerBlock(), int(count)*int(p.cfg.LogicalBlock()))
}

// transfer has a command read or write n bytes from a sector of 512 bytes on.
func (t table) transfer(c *command, op blk.Op, sector uint64, n int) (failed uint8) {
	segs, ok := t.whole(n)
	c.Op, c.Sector, c.Rest, c.Bytes = op, sector, segs, uint32(n)
	return flag[uint8](!ok, errAborted)
}

// span is a range of sectors of 512 bytes.
type span struct{ First, Count uint64 }

func (p *Port) trims() bool { return p.cfg.Shape.Discard > 0 && !p.cfg.ReadOnly }

// beginTrim takes the ranges of DATA SET MANAGEMENT. It joins neighbours, since a range has at most
// 65,535 sectors, and so ends within a block that the storage could take back.
func (p *Port) beginTrim(c *command, t table) (failed uint8) {
	const trim = 1
	n := int(le.Uint16(c.Task[fisCount:]))
	if !p.trims() || c.Task[fisFeatures] != trim || n == 0 || n > maxTrimBlocks {
		return errAborted
	}
	segs, ok := t.whole(n * logSize)
	list, err := virtio.Gather(p.c.bus.Mem, segs)
	if !ok || err != nil {
		return errAborted
	}
	c.Bytes = uint32(len(list))
	for ; len(list) > 0; list = list[8:] {
		first, count := le.Uint64(list)&(1<<48-1), le.Uint64(list)>>48
		s, last := span{first * p.sectorsPerBlock(), count * p.sectorsPerBlock()}, len(c.Trims)-1
		switch {
		case count == 0:
		case first+count > p.blocks():
			return errNoSector
		case last >= 0 && c.Trims[last].First+c.Trims[last].Count == s.First:
			c.Trims[last].Count += s.Count
		default:
			c.Trims = append(c.Trims, s)
		}
	}
	return 0
}

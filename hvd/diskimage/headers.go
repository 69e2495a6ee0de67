package diskimage

import (
	"bytes"
	"encoding/binary"
)

// HeaderSpan is how many bytes of an image HasHeader can use.
const HeaderSpan = 256 << 10

// headers are the signatures of partition tables, file systems and volumes, by their offsets.
var headers = map[int64][]string{
	0:           {"XFSB", "hsqs", "LUKS\xba\xbe", lvmLabel, mdMagic, "bluestore block device"},
	32:          {"NXSB", "ORCLDISK"}, // APFS, Oracle ASM
	512:         {gptMagic, lvmLabel},
	1024:        {lvmLabel, "\x10\x20\xf5\xf2", "\xe2\xe1\xf5\xe0", "H+\x00\x04", "HX\x00\x05"}, // F2FS, EROFS, HFS+
	1536:        {lvmLabel},
	4086:        {"SWAPSPACE2"},
	4096:        {mdMagic},
	32<<10 + 1:  {"CD001", "BEA01"}, // ISO 9660, UDF
	64<<10 + 64: {"_BHRfS_M"},
}

const (
	gptMagic = "EFI PART"
	lvmLabel = "LABELONE"
	mdMagic  = "\xfc\x4e\x2b\xa9"
	zfsMagic = "\x0c\xb1\xba\x00\x00\x00\x00\x00"
)

// HasHeader says that an image begins with a partition table, a file system or a volume header.
// One without may be raw data, or a format that isn't known here.
func HasHeader(head []byte) bool {
	e := endless(head)
	if Look(Sample{Head: head[:min(len(head), HeadSize)], Size: -1}).Use == Tape {
		return false // an archive has its first file's headers at another offset
	}
	for at, list := range headers {
		for _, magic := range list {
			if e.has(at, magic) {
				return true
			}
		}
	}
	for at := int64(128 << 10); at < HeaderSpan; at += 1 << 10 { // the ring of ZFS's uberblocks
		if e.has(at, zfsMagic) {
			return true
		}
	}
	// The signatures below have two bytes, so another field has to fit, too.
	if isExt(head) && binary.LittleEndian.Uint32(head[1024+0x18:]) <= 6 { // log of the block size
		return true
	}
	if !e.has(510, "\x55\xaa") {
		return false
	}
	mbr := (head[446]|head[462]|head[478]|head[494])&0x7f == 0
	return mbr || head[0] == 0xeb || head[0] == 0xe9 // FAT, exFAT and NTFS begin with a jump
}

func (e endless) has(at int64, magic string) bool { return string(e.at(at, len(magic))) == magic }

// SectorSize is the size of the sectors that the image's GPT counts in; 0 if it has none. A GPT
// without a protective MBR is a leftover.
func (s Sample) SectorSize() int {
	head := endless(s.Head)
	if mbr := head.at(446, 64); bytes.IndexByte([]byte{mbr[4], mbr[20], mbr[36], mbr[52]}, 0xee) >= 0 {
		for _, size := range []int{512, 4096} {
			if head.has(int64(size), gptMagic) {
				return size
			}
		}
	}
	return 0
}

// DMG says that the image ends as Apple's disk images do, and isn't a raw disk up to there.
func (s Sample) DMG() bool {
	if len(s.End) != EndSize || !endless(s.End).has(0, "koly\x00\x00\x00\x04\x00\x00\x02\x00") {
		return false
	}
	stored, sectors := binary.BigEndian.Uint64(s.End[32:]), binary.BigEndian.Uint64(s.End[492:])
	return stored == 0 || stored != sectors*512
}

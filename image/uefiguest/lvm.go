package uefiguest

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"strings"
)

// LVM's own tools write only to block devices, so the start of the physical volume is made here. The formats are those of
// lib/label/label.h and lib/format_text/layout.h in LVM2.
const (
	sector     = 512
	mib        = 1 << 20
	extentMiB  = 4
	firstMiB   = 1    // where the extents begin
	areaStart  = 4096 // of the metadata area, which reaches up to the extents
	areaSize   = firstMiB*mib - areaStart
	physicalID = "DuetPV-0000-0000-0000-0000-0000-000001"
)

// metadata describes the group "guest", whose volume "root" takes all extents.
const metadata = `guest {
id = "DuetVG-0000-0000-0000-0000-0000-000001"
seqno = 1
format = "lvm2"
status = ["RESIZEABLE", "READ", "WRITE"]
flags = []
extent_size = %[1]d
max_lv = 0
max_pv = 0
metadata_copies = 0

physical_volumes {

pv0 {
id = "` + physicalID + `"
device = "/dev/vda3"
status = ["ALLOCATABLE"]
flags = []
dev_size = %[2]d
pe_start = %[3]d
pe_count = %[4]d
}
}

logical_volumes {

root {
id = "DuetLV-0000-0000-0000-0000-0000-000001"
status = ["READ", "WRITE", "VISIBLE"]
flags = []
segment_count = 1

segment1 {
start_extent = 0
extent_count = %[4]d
type = "striped"
stripe_count = 1
stripes = [
"pv0", 0
]
}
}
}

}
contents = "Text Format Volume Group"
version = 1
description = ""
creation_host = "guest"
creation_time = 1
`

// lvmHead returns the first bytes of a physical volume with one logical volume of that many extents, at firstMiB.
func lvmHead(extents int) []byte {
	le := binary.LittleEndian
	size := uint64(firstMiB+extents*extentMiB) * mib
	text := fmt.Appendf(nil, metadata+"\x00", extentMiB*mib/sector, size/sector, firstMiB*mib/sector, extents)
	head := make([]byte, areaStart+sector, areaStart+sector+len(text))

	label := head[sector : 2*sector]
	copy(label, "LABELONE")
	le.PutUint64(label[8:], 1)   // its own sector
	le.PutUint32(label[20:], 32) // where the volume's header follows
	copy(label[24:], "LVM2 001")
	copy(label[32:], strings.ReplaceAll(physicalID, "-", ""))
	le.PutUint64(label[64:], size)
	le.PutUint64(label[72:], firstMiB*mib) // the list of data areas; size 0 is all the rest, and zeros end a list
	le.PutUint64(label[104:], areaStart)   // the list of metadata areas
	le.PutUint64(label[112:], areaSize)
	le.PutUint32(label[136:], 2) // the version of the header's extension
	le.PutUint32(label[140:], 1) // the volume belongs to a group
	le.PutUint32(label[16:], lvmChecksum(label[20:]))

	area := head[areaStart:]
	copy(area[4:], " LVM2 x[5A%r0N*>")
	le.PutUint32(area[20:], 1) // version
	le.PutUint64(area[24:], areaStart)
	le.PutUint64(area[32:], areaSize)
	le.PutUint64(area[40:], sector) // where the text is in the area
	le.PutUint64(area[48:], uint64(len(text)))
	le.PutUint32(area[56:], lvmChecksum(text))
	le.PutUint32(area, lvmChecksum(area[4:]))
	return append(head, text...)
}

// lvmChecksum is CRC-32 from a start of LVM's own, without the usual inversions.
func lvmChecksum(b []byte) uint32 { return ^crc32.Update(^uint32(0xf597a6cf), crc32.IEEETable, b) }

// lvmFiles are what recipe/grub-lvm/layout.sh needs for a logical volume of that many extents.
func lvmFiles(extents int) map[string][]byte {
	return map[string][]byte{"lvm.head": lvmHead(extents), "lvm.sizes": fmt.Appendf(nil, "%d %d\n", firstMiB, extents*extentMiB)}
}

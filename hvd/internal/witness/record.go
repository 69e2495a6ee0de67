package witness

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/internal/mirror/core"
)

// magic ends with the format's version.
const magic = "DUETWITN\x01\x00\x00\x00"

const checksumAt = api.WitnessBlockBytes - 4

// record is the content of a register.
type record struct {
	core.Witness
	volume core.ID
}

// encode returns a block of size bytes.
func (r record) encode(size int) []byte {
	b := make([]byte, size)
	copy(b, magic)
	copy(b[16:], r.ID[:])
	copy(b[32:], r.volume[:])
	copy(b[48:], r.Disk[:])
	binary.LittleEndian.PutUint64(b[64:], r.Term)
	binary.LittleEndian.PutUint32(b[checksumAt:], crc32.Checksum(b[:checksumAt], crc32.MakeTable(crc32.Castagnoli)))
	return b
}

// decode accepts only what encode returns.
func decode(b []byte) (r record, ok bool) {
	if len(b) < api.WitnessBlockBytes {
		return r, false
	}
	r.ID, r.volume, r.Disk = core.ID(b[16:32]), core.ID(b[32:48]), core.ID(b[48:64])
	r.Term = binary.LittleEndian.Uint64(b[64:])
	return r, r.ID != core.ID{} && bytes.Equal(b, r.encode(len(b)))
}

func blank(b []byte) bool { return bytes.Count(b, []byte{0}) == len(b) }

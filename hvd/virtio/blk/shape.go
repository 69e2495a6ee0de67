package blk

import (
	"encoding/binary"
	"fmt"
	"math/bits"
)

// Shape is how a disk wants to be used, all in bytes. The zero value says nothing of that and discards nothing, as the disks of the first
// machine do: sectors of 512 bytes are read and written in any case.
type Shape struct {
	Block   uint32 // what the storage writes at once: a power of two. Less is read, changed and written back there
	Offset  uint32 `json:",omitempty"` // where the first such block begins
	Optimal uint32 `json:",omitempty"` // size of the fastest requests; 0: not known
	// Discard is what the storage takes back at once, if the guest says that it holds nothing any more; 0: it takes nothing back.
	Discard uint32 `json:",omitempty"`
}

// MaxDiscard is how many bytes one request may discard. A guest that trims a whole disk makes few requests then, and those leave room in the
// queue for others.
const MaxDiscard = 1 << 30

// largestBlock is the largest physical block that guests are told as such. Linux's file systems make sectors of it, and take no larger ones.
// Storage with larger blocks tells these as the least size of a good request.
const largestBlock = 4096

const (
	featureTopology = 1 << 10
	featureDiscard  = 1 << 13
)

func (s Shape) check() error {
	if s == (Shape{}) {
		return nil
	}
	if s.Block < SectorSize || bits.OnesCount32(s.Block) != 1 || s.Block > 1<<24 || s.Offset >= s.Block ||
		(s.Offset|s.Optimal|s.Discard)%SectorSize != 0 {
		return fmt.Errorf("disk of shape %+v: it needs blocks of a power of two, from %d bytes on, and whole sectors", s, SectorSize)
	}
	return nil
}

// features are the bits that tell the driver of the shape.
func (s Shape) features(readOnly bool) (f uint64) {
	if s.Block > 0 {
		f = featureTopology
	}
	if s.Discard > 0 && !readOnly {
		f |= featureDiscard
	}
	return f
}

// Physical describes the physical block that a guest is told: it has 2^exponent logical blocks of
// that many bytes, and the first whole one begins at the logical block aligned.
func (s Shape) Physical(logical uint32) (exponent, aligned uint8) {
	physical := min(max(s.Block, logical), largestBlock)
	return uint8(bits.TrailingZeros32(physical / logical)), uint8(s.Offset % physical / logical)
}

// describe fills in the fields of struct virtio_blk_config (VIRTIO 1.2 section 5.2.4) that belong to those features.
// The topology counts in logical blocks, and discards in sectors.
func (s Shape) describe(config []byte, features uint64, logical uint32) {
	if features&featureTopology != 0 {
		config[24], config[25] = s.Physical(logical)
		binary.LittleEndian.PutUint16(config[26:], uint16(max(s.Block, logical)/logical))
		binary.LittleEndian.PutUint32(config[28:], s.Optimal/logical)
	}
	if features&featureDiscard != 0 {
		binary.LittleEndian.PutUint32(config[36:], MaxDiscard/SectorSize)
		binary.LittleEndian.PutUint32(config[40:], 1) // range of sectors in a request
		binary.LittleEndian.PutUint32(config[44:], max(s.Discard, logical)/SectorSize)
	}
}

// discard reads what a request to discard says behind its header: one range of sectors, and flags, which are for other requests. A status
// other than StatusOK is the answer.
func (r *Request) discard(body []byte) (status uint8) {
	if len(body) != 16 {
		return StatusIOError
	}
	sectors := binary.LittleEndian.Uint32(body[8:])
	switch {
	case binary.LittleEndian.Uint32(body[12:]) != 0:
		return StatusUnsupported
	case sectors > MaxDiscard/SectorSize:
		return StatusIOError
	}
	r.Sector, r.Len = binary.LittleEndian.Uint64(body), int(sectors)*SectorSize
	return StatusOK
}

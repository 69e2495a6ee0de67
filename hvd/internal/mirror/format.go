package mirror

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/internal/localdisk"
	"github.com/duet-ft/duet/hvd/internal/mirror/core"
	"github.com/duet-ft/duet/hvd/internal/target"
)

const (
	// DataOffset is where the volume begins on a disk.
	DataOffset = core.StoreOffset + target.Reserved
	// MaxBytes is the largest volume. More of a disk stays unused.
	MaxBytes = 64 << 40
	// minBytes is the smallest. That much of a new volume is zeroed, so that it looks blank.
	minBytes = 16 << 20
	sizeUnit = 1 << 20
)

// ID names a volume.
type ID = core.ID

// NewID returns a random ID.
func NewID() (id ID) {
	rand.Read(id[:])
	return id
}

// ParseID is the reverse of ID.String.
func ParseID(s string) (ID, error) {
	b, err := hex.DecodeString(s)
	if err != nil || len(b) != len(ID{}) {
		return ID{}, fmt.Errorf("%.40q is not a mirror's ID of 32 hex digits", s)
	}
	return ID(b), nil
}

// TargetName is the iSCSI name of a mirrored volume.
func TargetName(volume ID) string { return "iqn.2026-01.org.duet-ft.mirror:" + volume.String() }

// IsDisk reports whether a disk's first 8 KiB hold a mirror's header.
func IsDisk(start []byte) bool {
	_, err := core.ParseHeader(start)
	return err == nil
}

// Spec is what both disks of a mirror have in common.
type Spec struct {
	Volume    ID
	Bytes     int64
	BlockSize int
}

// room returns the size of a volume for a disk. It leaves 0.5 % unused, since disks of one nominal
// size differ by up to about 0.1 %, and RAID controllers keep a part for themselves.
func room(diskBytes int64) int64 {
	return min(diskBytes-diskBytes/200-DataOffset, MaxBytes) / sizeUnit * sizeUnit
}

// checkSize returns a volume's size that a person has asked for, rounded up.
func checkSize(size int64) (int64, error) {
	if size < minBytes || size > MaxBytes {
		return 0, fmt.Errorf("a mirror holds from %d MiB to %d TiB", minBytes>>20, MaxBytes>>40)
	}
	return (size + sizeUnit - 1) / sizeUnit * sizeUnit, nil
}

// Plan returns a new volume on two disks. A size of 0 means the largest that leaves slack.
func Plan(a, b api.LocalDisk, size int64) (s Spec, err error) {
	s = Spec{Volume: NewID(), BlockSize: 512}
	if s.Bytes, err = checkSize(cmp.Or(size, max(minBytes, room(min(a.Bytes, b.Bytes))))); err != nil {
		return s, err
	}
	if max(a.BlockSize, b.BlockSize) > 512 {
		s.BlockSize = 4096
	}
	return s, errors.Join(s.fits(a), s.fits(b))
}

func (s Spec) fits(d api.LocalDisk) error {
	name := d.Device
	if d.Host != "" {
		name += " of host " + d.Host
	}
	switch {
	case d.Boot:
		return fmt.Errorf("disk %s is the boot disk, which is never erased", name)
	case d.Bytes < DataOffset+s.Bytes:
		return fmt.Errorf("disk %s has %d bytes, and the mirror needs %d", name, d.Bytes, DataOffset+s.Bytes)
	case d.BlockSize > s.BlockSize:
		return fmt.Errorf("disk %s has sectors of %d bytes, and the mirror needs at most %d", name, d.BlockSize, s.BlockSize)
	}
	return nil
}

func (s Spec) header() core.Header {
	return core.Header{
		Volume: s.Volume, Disk: NewID(), Size: target.Reserved + s.Bytes, BlockSize: int32(s.BlockSize),
		Formatted: time.Now().Unix(), Partial: true,
	}
}

// Format erases a disk for a mirror. The first of the two holds the volume, which is blank. The
// other one gets it by a full resync.
func Format(d localdisk.Disk, s Spec, first bool) error {
	h := s.header()
	if first {
		h.State, h.Partial, h.Voter = core.Sole, false, h.Disk
	}
	return format(d, h, DataOffset+minBytes)
}

// FormatEqual makes a pair of two disks that hold the same volume already. Disk a will lead.
func FormatEqual(a, b localdisk.Disk, s Spec) error {
	ha, hb := s.header(), s.header()
	if bytes.Compare(ha.Disk[:], hb.Disk[:]) > 0 {
		ha, hb = hb, ha
	}
	ha.Partner, hb.Partner = hb.Disk, ha.Disk
	for _, h := range []*core.Header{&ha, &hb} {
		h.State, h.Partial, h.Term, h.Voter = core.Paired, false, 1, ha.Disk
	}
	return errors.Join(format(a, ha, DataOffset), format(b, hb, DataOffset))
}

// format erases a disk's first bytes and writes a header.
func format(d localdisk.Disk, h core.Header, zero int64) error {
	if err := erase(d, zero); err != nil {
		return err
	}
	return d.WriteDurably(bytes.Repeat(h.Block(), 2), 0)
}

// erase zeroes a disk's first bytes. An old header goes first, so that no crash leaves it in front
// of erased data.
func erase(d localdisk.Disk, zero int64) error {
	err := d.WriteDurably(make([]byte, 2*core.HeaderBlock), 0)
	if err == nil {
		err = d.Zero(0, zero)
	}
	if err == nil {
		err = d.Flush()
	}
	return err
}

// writeStart writes the record and then each copy of the header, so that a crash tears only one.
func writeStart(d localdisk.Disk, h core.Stored) error {
	start := h.Start()
	for at := int64(len(start)) - core.HeaderBlock; at >= 0; at -= core.HeaderBlock {
		if err := d.WriteDurably(start[at:][:core.HeaderBlock], at); err != nil {
			return err
		}
	}
	return nil
}

// readMap reads the dirty map. What is unreadable counts as marked, and is rewritten so.
func readMap(d localdisk.Disk, h core.Stored) ([]byte, error) {
	stored, page := make([]byte, core.Usual.MapSize(h.Size)), core.Usual.Page
	for at := int64(0); at < int64(len(stored)); at += page {
		b := stored[at:][:page]
		if _, err := d.ReadAt(b, core.MapOffset+at); err == nil {
			continue
		}
		copy(b, bytes.Repeat([]byte{0xff}, len(b)))
		if err := d.WriteDurably(b, core.MapOffset+at); err != nil {
			return nil, err
		}
	}
	return stored, nil
}

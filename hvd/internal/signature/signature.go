// Package signature tells what a disk or LUN holds, so that its owner is asked before it is erased.
package signature

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"slices"
)

// Head is how much of a disk's start has the magic numbers.
const Head = 1<<20 + 4096

// What Holds says of Duet's own data.
const (
	Mirror  = "a disk of a Duet mirror"
	Fill    = "an unfinished copy of a mirror's disk"
	Volume  = "a Duet volume"
	Witness = "a Duet witness"
)

// FillMagic begins a disk while it is filled to replace a mirror's disk.
const FillMagic = "DUETFILL"

// Holds names what is on a disk of size bytes, a multiple of its block size. It returns "" if the
// first and the last MiB and 15 samples between them are zero. It reads a mirror's disk only once.
func Holds(r io.ReaderAt, size int64) (string, error) {
	return holds(func(p []byte, at int64) error {
		_, err := r.ReadAt(p, at)
		return err
	}, size)
}

func holds(readAt func(p []byte, at int64) error, size int64) (string, error) {
	head := make([]byte, Head)
	read := func(b []byte, at int64) error { return readAt(b[:min(int64(len(b)), size-at)], at) }
	has := func(at int, magic string) bool { return bytes.HasPrefix(head[at:], []byte(magic)) }
	if err := read(head[:8192], 0); err != nil {
		return "", err
	}
	if has(0, FillMagic) {
		return Fill, nil
	}
	if has(0, "DUETMIRR") || has(4096, "DUETMIRR") {
		return Mirror, nil
	}
	if err := read(head, 0); err != nil {
		return "", err
	}
	switch name := FileSystem(head); {
	case has(1<<20, "DUETVOL\x00"):
		return Volume, nil
	case has(0, "DUETWITN"):
		return Witness, nil
	case has(512, "EFI PART") || has(4096, "EFI PART"):
		return "a GPT partition table", nil
	case name != "":
		return name, nil
	case has(510, "\x55\xaa"):
		return "an MBR partition table", nil
	}
	found := !zero(head)
	for i := int64(1); i <= 16 && !found && size > Head; i++ {
		sample, at := head[:4096], size/16*i&^4095
		if i == 16 {
			sample, at = head[:1<<20], size-1<<20
		}
		if err := read(sample, at); err != nil {
			return "", err
		}
		found = !zero(sample)
	}
	if found {
		return "unknown data", nil
	}
	return "", nil
}

// Blocks is a logical unit.
type Blocks interface {
	Read(ctx context.Context, lba uint64, p []byte) error
	Capacity() (blocks uint64, blockSize int)
}

// UnitHolds is Holds for a logical unit.
func UnitHolds(ctx context.Context, b Blocks) (string, error) {
	blocks, size := b.Capacity()
	return holds(func(p []byte, at int64) error { return b.Read(ctx, uint64(at)/uint64(size), p) }, int64(blocks)*int64(size))
}

func zero(b []byte) bool { return !slices.ContainsFunc(b, func(c byte) bool { return c != 0 }) }

// FileSystem recognises what begins a disk by its magic number. head has at least Head bytes.
func FileSystem(head []byte) string {
	for _, f := range []struct {
		at    int
		magic string
		name  string
	}{
		{1080, "\x53\xef", "an ext2, ext3 or ext4 file system"},
		{0, "XFSB", "an XFS file system"},
		{65536 + 64, "_BHRfS_M", "a Btrfs file system"},
		{3, "NTFS    ", "an NTFS file system"},
		{54, "FAT", "a FAT file system"},
		{82, "FAT32", "a FAT32 file system"},
		{3, "EXFAT   ", "an exFAT file system"},
		{32769, "CD001", "an ISO 9660 file system"},
		{1024, "\xe2\xe1\xf5\xe0", "an EROFS file system"},
		{1024, "\x10\x20\xf5\xf2", "an F2FS file system"},
		{0, "LUKS\xba\xbe", "an encrypted (LUKS) volume"},
		{512, "LABELONE", "an LVM physical volume"},
		{4086, "SWAPSPACE2", "swap space"},
		{0, "QFI\xfb", "a qcow2 image"},
		{4096, "\xfc\x4e\x2b\xa9", "a member of a Linux RAID"},
		{0, "\xfc\x4e\x2b\xa9", "a member of a Linux RAID"},
		{0, "hsqs", "a SquashFS file system"},
	} {
		if bytes.HasPrefix(head[f.at:], []byte(f.magic)) {
			return f.name
		}
	}
	// VMFS (magic at 1 MiB) and ZFS (a ring of uberblocks from 128 KiB on, big or little endian).
	if binary.LittleEndian.Uint32(head[1<<20:]) == 0xc001d00d {
		return "a VMFS datastore"
	}
	for _, order := range []binary.ByteOrder{binary.LittleEndian, binary.BigEndian} {
		for at := 128 << 10; at < 256<<10; at += 1 << 10 {
			if order.Uint64(head[at:]) == 0x00bab10c {
				return "a ZFS pool"
			}
		}
	}
	return ""
}

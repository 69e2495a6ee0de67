// Package diskimage tells by the first bytes of a file whether it is a disk: what its bytes would be on a virtual disk, or
// how to make a raw disk image of it.
//
// # Place
//
// Pure. hvd/volume refuses images by it before a disk is touched. It imports hvd/boot/partition and diskimage/pieces.
package diskimage

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"unicode"
	"unicode/utf8"
)

// How much of an image is looked at, in bytes. ISO 9660 begins with 32 KiB for others, and a fixed VHD differs from a raw
// disk by its last sector alone.
const (
	HeadSize = 64 << 10
	EndSize  = 512
)

// Use is what a virtual disk can do with a file's bytes.
type Use int

// The uses.
const (
	// Disk is a raw disk, or nothing that is known: a data disk may hold anything.
	Disk Use = iota
	// DataDisk is a file system that guests can read on a further disk, and that no VM starts from.
	DataDisk
	// None is a file whose bytes are no disk, such as a disk in another format.
	None
	// Tape is an archive or a text. A further disk can hold it as a tape does, though its owner more likely means what is in it.
	Tape
)

// Kind is what an image was found to be.
type Kind struct {
	What string // with its article: "a qcow2 file"
	Use  Use
	Cure string // what to do where it can't be used, as a clause or a command
}

// convert is the command that makes a raw image of a disk in another format.
const convert = "convert it first: qemu-img convert -O raw FILE disk.raw"

// fromDMG names the format, as qemu-img detects a DMG only by its file name.
const fromDMG = "convert it first: qemu-img convert -f dmg -O raw FILE disk.raw; if that fails, " +
	fromApple

// What to do where qemu-img doesn't help. Given a differencing VHD, or one file of a VMDK that has
// several, it converts that part alone and reports success.
const (
	byCommand    = "it may be only a part of a disk; duet disk import reads it, or says what is missing"
	byDescriptor = "import the VM's .vmx, or the small .vmdk that describes the snapshot"
	fromEWF      = "convert it first, with all its segments beside it: ewfexport -f raw FILE"
	fromApple    = "attach it on a Mac, and import a copy of the attached device"
	// qemu-img takes one *.hds of a split disk for all of it, too.
	fromParallels = "remove its snapshots in Parallels, if any, and " + convert +
		" (for a split disk, FILE is all its *.hds, in the order of DiskDescriptor.xml)"
)

// unpack says how to unpack a file.
func unpack(command string) string { return "unpack it first: " + command }

// magics are the kinds that are known by a few bytes at a fixed place.
var magics = []struct {
	at    int
	magic string
	kind  Kind
}{
	{0, "QFI\xfb", Kind{"a qcow2 file", None, convert}},
	{0, "QED\x00", Kind{"a QED file", None, convert}},
	{0, "KDMV", Kind{"a VMDK file", None, convert}},
	{0, "COWD", Kind{"a VMDK file of a snapshot", None, byDescriptor}},
	{0, "\xbe\xba\xfe\xca\x00\x00\x00\x00", Kind{"a snapshot of ESXi's (SEsparse)", None, byDescriptor}},
	{0, "VMA\x00\x00\x00\x00", Kind{"a Proxmox backup (VMA)", None, unpack("vma extract FILE DIRECTORY")}},
	{0, "EVF\t\r\n\xff\x00", Kind{"a forensic image (E01)", None, fromEWF}},
	{0, "EVF2\r\n\x81\x00", Kind{"a forensic image (Ex01)", None, fromEWF}},
	{0, "shdw\x00\x00\x00", Kind{"an Apple disk image (ASIF)", None, fromApple}},
	{0, "sprs\x00\x00\x00", Kind{"an Apple disk image (sparseimage)", None, fromApple}},
	{0, "encrcdsa", Kind{"an encrypted Apple disk image (DMG)", None, fromApple}},
	{0, "conectix", Kind{"a VHD file", None, convert}},
	{0, "vhdxfile", Kind{"a VHDX file", None, convert}},
	{0, "\x14\x20\x28\x01", Kind{"the configuration or state of a Hyper-V VM", None, "import its disk (*.vhdx)"}},
	{0x40, "\x7f\x10\xda\xbe", Kind{"a VDI file", None, convert}},
	{0, "WithoutFreeSpace", Kind{"a Parallels disk", None, fromParallels}},
	{0, "WithouFreSpacExt", Kind{"a Parallels disk", None, fromParallels}},
	{0, "\x1f\x8b\x08", Kind{"a file compressed by gzip", None, unpack("gzip -dc FILE > disk.raw (if it is a .tar.gz: tar xzf FILE)")}},
	{0, "\xfd7zXZ\x00", Kind{"a file compressed by xz", None, unpack("xz -dc FILE > disk.raw (if it is a .tar.xz: tar xJf FILE)")}},
	{0, "\x28\xb5\x2f\xfd", Kind{"a file compressed by Zstandard", None, unpack("zstd -dc FILE > disk.raw")}},
	{4, "1AY&SY", Kind{"a file compressed by bzip2", Tape, unpack("bzip2 -dc FILE > disk.raw")}},
	{0, "\x04\x22\x4d\x18", Kind{"a file compressed by LZ4", Tape, unpack("lz4 -dc FILE > disk.raw")}},
	{0, "\x02\x21\x4c\x18", Kind{"a file compressed by LZ4", Tape, unpack("lz4 -dc FILE > disk.raw")}},
	{0, "\x89LZO\x00\r\n", Kind{"a file compressed by lzop", Tape, unpack("lzop -d FILE")}},
	{0, "\x5d\x00\x00", Kind{"a file compressed by LZMA", Tape, unpack("xz -dc FILE > disk.raw")}},
	{0, "LZIP\x01", Kind{"a file compressed by lzip", Tape, unpack("lzip -dc FILE > disk.raw")}},
	{0, "\x1f\x9d", Kind{"a file packed by compress", Tape, unpack("gzip -dc FILE > disk.raw")}},
	{0, "PK\x03\x04", Kind{"a ZIP archive", Tape, unpack("unzip FILE")}},
	{0, "7z\xbc\xaf\x27\x1c", Kind{"a 7z archive", Tape, unpack("7z x FILE")}},
	{0, "Rar!\x1a\x07", Kind{"a RAR archive", Tape, unpack("unrar x FILE")}},
	{0, "hsqs", Kind{"a squashfs, as live CDs have", DataDisk, otherImage}},
}

// otherImage is what to do about an image that no VM starts from.
const otherImage = "install the system on another machine and bring that one's disk, or use a cloud image"

// IntoDrive is what to do about the image of a CD.
const IntoDrive = "put it into the CD drive of a VM with boot=firmware: duet vm cd NAME FILE"

// Look tells what an image is.
func Look(s Sample) Kind {
	head := s.Head
	if s.DMG() {
		return Kind{"an Apple disk image (DMG)", None, fromDMG}
	}
	for _, m := range magics {
		if len(head) >= m.at && bytes.HasPrefix(head[m.at:], []byte(m.magic)) {
			if convertsInPart(head) {
				m.kind.Cure = byCommand
			}
			return m.kind
		}
	}
	if name, ok := tar(head); ok {
		if bytes.HasSuffix(bytes.ToLower(name), []byte(".ovf")) {
			return Kind{"an OVA archive", None, "unpack it, and convert the disk in it: tar xf FILE, then qemu-img convert -O raw DISK.vmdk disk.raw"}
		}
		return Kind{"a tar archive", Tape, unpack("tar xf FILE")}
	}
	if k, ok := text(head); ok {
		return k
	}
	parts := partitions(s)
	if isISO(s, parts) {
		return Kind{"an installation CD or another CD (ISO 9660)", DataDisk, IntoDrive}
	}
	return raw(s, parts)
}

// convertsInPart recognizes a differencing VHD, and a sparse VMDK that doesn't say it is a whole disk.
func convertsInPart(head endless) bool {
	return head.has(0, "conectix") && head.has(60, "\x00\x00\x00\x04") ||
		head.has(0, "KDMV") && !bytes.Contains(head, []byte("parentCID=ffffffff"))
}

// Tar says that the image is a tar archive, whatever it holds.
func (s Sample) Tar() bool {
	_, ok := tar(s.Head)
	return ok
}

// tar returns the name of a tar archive's first file. POSIX and GNU tar both write "ustar" at byte 257.
func tar(head []byte) ([]byte, bool) {
	if len(head) < 512 || string(head[257:262]) != "ustar" {
		return nil, false
	}
	name, _, _ := bytes.Cut(head[:100], []byte{0})
	return name, true
}

// latin makes UTF-8 of the kind of UTF-16 that Windows writes, where all characters are below 100h.
func latin(head []byte) []byte {
	if !bytes.HasPrefix(head, []byte("\xff\xfe")) {
		return head
	}
	var b []byte
	for i := 2; i+1 < len(head); i += 2 {
		if head[i+1] != 0 {
			return head
		}
		b = utf8.AppendRune(b, rune(head[i]))
	}
	return b
}

// vmdkText begins the text file that describes a VMDK whose content is in files beside it.
const vmdkText = "# disk descriptorfile"

// isVMDKText recognizes that file. Zeros may follow the text.
func isVMDKText(head []byte) bool {
	_, start := beginning(head)
	return bytes.HasPrefix(start, []byte(vmdkText))
}

// beginning returns a text without the mark of its encoding, and its first words in small letters.
func beginning(head []byte) (b, start []byte) {
	b = bytes.TrimPrefix(latin(head), []byte("\xef\xbb\xbf"))
	return b, bytes.ToLower(bytes.TrimSpace(b[:min(len(b), 1<<10)]))
}

const wholeVM = "import the whole VM by duet vm import, or one of the disks beside it"

// text recognizes a file that has nothing but text where it was looked at. No disk has: the first bytes of each kind of
// partition table and file system are numbers.
func text(head []byte) (Kind, bool) {
	b, start := beginning(head)
	if isVMDKText(head) {
		return Kind{"the description of a VMDK, whose content is in the files beside it that it names", None, "convert it where they are: qemu-img convert -O raw FILE disk.raw"}, true
	}
	if len(head) == HeadSize { // the last character may be cut
		for i := 1; i < utf8.UTFMax && !utf8.Valid(b); i++ {
			b = b[:len(b)-1]
		}
	}
	if len(b) == 0 || !utf8.Valid(b) || bytes.ContainsFunc(b, func(r rune) bool { return unicode.IsControl(r) && !unicode.IsSpace(r) }) {
		return Kind{}, false
	}
	if bytes.HasPrefix(start, []byte("<!doctype html")) || bytes.HasPrefix(start, []byte("<html")) {
		return Kind{"a web page", None, "it may have been saved in place of the image that it links to"}, true
	}
	if bytes.HasPrefix(start, []byte("<")) && bytes.Contains(b, []byte("Envelope")) && bytes.Contains(b, []byte("ovf")) {
		return Kind{"the description of a VM (OVF)", None, wholeVM}, true
	}
	if bytes.Contains(bytes.ToLower(b), []byte("virtualhw.version")) {
		return Kind{"the description of a VM (.vmx)", None, wholeVM}, true
	}
	return Kind{"a text file", Tape, "give the image of a disk"}, true
}

// isISO recognizes ISO 9660 (ECMA-119: the first volume descriptor is in sector 16 of 2,048 bytes), with or without the
// partition table that lets it start from a USB stick. A disk that once held one, and was partitioned since, still has that
// descriptor in front of its first partition: there the file system's own size is another one than the image's.
func isISO(s Sample, parts []part) bool {
	const at = 16 * 2048
	if len(s.Head) < at+2048 || string(s.Head[at+1:at+6]) != "CD001" || isExt(s.Head) {
		return false
	}
	size := int64(binary.LittleEndian.Uint32(s.Head[at+80:])) * 2048
	const padding = 16 << 20 // behind the file system: a backup of the partition table, an EFI partition
	for _, p := range parts {
		if p.start <= at && at < p.end {
			return true
		}
		if p.end > size+padding {
			return false
		}
	}
	return len(parts) == 0 || s.Size-size < padding
}

// isExt recognizes ext2, ext3 and ext4 by their superblock's magic number.
func isExt(head []byte) bool {
	return len(head) >= 2048 && binary.LittleEndian.Uint16(head[1024+0x38:]) == 0xef53
}

// raw describes what isn't any other kind.
func raw(s Sample, parts []part) Kind {
	switch {
	case len(parts) == 1:
		return Kind{What: "a disk with one partition"}
	case len(parts) > 1:
		return Kind{What: fmt.Sprintf("a disk with %d partitions", len(parts))}
	case isExt(s.Head):
		return Kind{What: "an ext2, ext3 or ext4 file system"}
	case bytes.HasPrefix(s.Head, []byte("XFSB")):
		return Kind{What: "an XFS file system"}
	}
	return Kind{What: "a disk without a partition table"}
}

// FixedVHD tells whether an image is a VHD of fixed size: a raw disk, and behind its end a sector about it.
func (s Sample) FixedVHD() bool { return bytes.HasPrefix(s.End, []byte("conectix")) }

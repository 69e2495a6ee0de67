package diskimage

import (
	"bytes"
	"cmp"
	"io"
)

// Installed is what a disk shows of the operating systems on it.
type Installed struct {
	// Windows is the best evidence of Windows, as a phrase that follows "the disk has"; "": none.
	Windows string
	Linux   bool
	// BitLocker says that a partition is encrypted by it.
	BitLocker bool
	// NoDefaultLoader says that its EFI system partition was read, and lacks EFI/BOOT/BOOTX64.EFI.
	NoDefaultLoader bool
}

// Types of partitions: one byte in an MBR, a GUID as it is stored in a GPT. Microsoft's type for
// basic data is missing, as older Linux installers used it too.
var (
	windowsTypes = map[string]bool{
		"\x16\xe3\xc9\xe3\x5c\x0b\xb8\x4d\x81\x7d\xf9\x2d\xf0\x02\x15\xae": true, // reserved
		"\xa4\xbb\x94\xde\xd1\x06\x40\x4d\xa1\x6a\xbf\xd5\x01\x79\xd6\xac": true, // recovery
		"\xaa\xc8\x08\x58\x8f\x7e\xe0\x42\x85\xd2\xe1\xe9\x04\x34\xcf\xb3": true, // dynamic disk
		"\x07": true, "\x27": true, "\x42": true,
	}
	linuxTypes = map[string]bool{
		"\xaf\x3d\xc6\x0f\x83\x84\x72\x47\x8e\x79\x3d\x69\xd8\x47\x7d\xe4": true, // file system
		"\xe3\xbc\x68\x4f\xcd\xe8\xb1\x4d\x96\xe7\xfb\xca\xf9\x84\xb7\x09": true, // root, x86-64
		"\x79\xd3\xd6\xe6\x07\xf5\xc2\x44\xa2\x3c\x23\x8f\x2a\x3d\xf9\x28": true, // LVM
		"\x0f\x88\x9d\xa1\xfc\x05\x3b\x4d\xa0\x06\x74\x3f\x0f\x84\x91\x1e": true, // RAID
		"\x83": true, "\x8e": true, "\xfd": true,
	}
)

// Installed looks at the partition table and, unless disk is nil, into the partitions.
func (s Sample) Installed(disk io.ReaderAt) (found Installed) {
	var loader, content, table string
	hasDefault, lacksDefault := false, false
	parts := s.typedParts()
	if len(parts) == 0 {
		parts = []typedPart{{}} // a file system may take the whole disk
	}
	for _, p := range parts {
		found.Linux = found.Linux || linuxTypes[p.kind]
		if windowsTypes[p.kind] {
			table = "Microsoft's partition types"
		}
		head := make(endless, 4096)
		if disk == nil {
			continue
		}
		if n, _ := disk.ReadAt(head, p.start); n < len(head) { // whoever copies the disk gets the error
			continue
		}
		switch ntfs := head.has(3, "NTFS    "); {
		case ntfs && bytes.Contains(head[:512], []byte("BOOTMGR")):
			content = "an NTFS partition that starts bootmgr"
		case ntfs:
			content = cmp.Or(content, "an NTFS partition")
		case head.has(3, "-FVE-FS-"):
			found.BitLocker, content = true, "a BitLocker partition"
		case head.has(1080, "\x53\xef"), head.has(0, "XFSB"), head.has(512, "LABELONE"), head.has(0, "LUKS\xba\xbe"):
			found.Linux = true
		case p.isEFI():
			esp := openFAT(io.NewSectionReader(disk, p.start, p.size), head)
			if has, _ := esp.has("EFI        ", "MICROS~", "BOOT       ", "BOOTMGFWEFI"); has {
				loader = "Windows' boot manager in its EFI system partition"
			}
			has, known := esp.has("EFI        ", "BOOT       ", "BOOTX64 EFI")
			hasDefault, lacksDefault = hasDefault || has, lacksDefault || known && !has
		}
	}
	found.Windows, found.NoDefaultLoader = cmp.Or(loader, content, table), lacksDefault && !hasDefault
	return found
}

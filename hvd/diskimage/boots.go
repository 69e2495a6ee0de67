package diskimage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
)

// The type of an EFI system partition in a GPT, C12A7328-F81F-11D2-BA4B-00A0C93EC93B, and in an MBR (UEFI specification 2.10, sections 5.3.3 and 5.2.2).
const (
	efiInGPT = "\x28\x73\x2a\xc1\x1f\xf8\xd2\x11\xba\x4b\x00\xa0\xc9\x3e\xc9\x3b"
	efiInMBR = "\xef"
)

// BootCode says that the image begins with a sector that a BIOS would execute.
func (s Sample) BootCode() bool {
	return endless(s.Head).has(510, "\x55\xaa") && [16]byte(s.Head) != [16]byte{}
}

// BIOS says that a BIOS can start the image on a disk with sectors of that size; 0 means 512.
func (s Sample) BIOS(sectorBytes int) bool { return s.BootCode() && sectorBytes <= 512 }

// EFI says that the image's partition table lists an EFI system partition, from which UEFI firmware starts a boot loader.
func (s Sample) EFI() bool { return slices.ContainsFunc(s.typedParts(), typedPart.isEFI) }

// at returns n bytes; zeros where the image has none.
func (e endless) at(off int64, n int) []byte {
	b := make([]byte, n)
	_, _ = e.ReadAt(b, off) // it leaves zeros where it fails
	return b
}

// descriptors is where the volume descriptors of a CD begin, in bytes: ECMA-119 for ISO 9660, ECMA-167 for UDF.
const descriptors = 16 * 2048

// CheckCD says why the image isn't that of a whole CD or DVD.
func (s Sample) CheckCD() error {
	d := endless(s.Head).at(descriptors, 2048)
	switch {
	case len(s.Head) == 0:
		return errors.New("it is empty")
	case string(d[1:6]) == "BEA01": // UDF alone
		return nil
	case !isISO(s, partitions(s)):
		k := Look(s)
		if k.Use == Disk || s.Format() != Other {
			k.Cure = "a disk is imported by duet disk import"
		}
		return fmt.Errorf("it is %s, and no image of a CD or DVD (ISO): %s", k.What, k.Cure)
	}
	const primary = 1 // the type of the descriptor that has the size
	if needs := int64(binary.LittleEndian.Uint32(d[80:])) * 2048; d[0] == primary && s.Size >= 0 && s.Size < needs {
		return fmt.Errorf("it ends after %d bytes, and its file system takes %d: copy or download it again", s.Size, needs)
	}
	return nil
}

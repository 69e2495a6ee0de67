package diskimage

import "bytes"

// Format is a format whose disk can be read where the file is: hvd/diskimage/formats does that.
type Format int

// The formats. Other is a raw disk, or what can't be read.
const (
	Other Format = iota
	Qcow2
	VMDK
	VHD // of dynamic size: one of fixed size begins as a raw disk
	VHDX
	OVA
	VDI
)

// Format tells an image's format by its first bytes. Any tar archive is an OVA that begins with a description of a VM, or with a disk.
func (s Sample) Format() Format {
	for magic, format := range map[string]Format{"QFI\xfb": Qcow2, "KDMV": VMDK, "COWD": VMDK, "conectix": VHD, "vhdxfile": VHDX} {
		if bytes.HasPrefix(s.Head, []byte(magic)) {
			return format
		}
	}
	if endless(s.Head).has(0x40, "\x7f\x10\xda\xbe") {
		return VDI
	}
	if name, ok := tar(s.Head); ok {
		for _, end := range []string{".ovf", ".mf", ".vmdk"} {
			if bytes.HasSuffix(bytes.ToLower(name), []byte(end)) {
				return OVA
			}
		}
	}
	if isVMDKText(s.Head) {
		return VMDK
	}
	return Other
}

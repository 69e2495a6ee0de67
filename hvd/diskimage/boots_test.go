package diskimage

import (
	"encoding/binary"
	"hash/crc32"
	"strings"
	"testing"
)

// withGPT is the head of a disk whose third partition has a type.
func withGPT(sector int, kind string) []byte {
	b, le := make([]byte, HeadSize), binary.LittleEndian
	h, entries := b[sector:], b[2*sector:][:128*128]
	copy(entries[2*128:], kind)
	le.PutUint64(entries[2*128+32:], 2048)
	le.PutUint64(entries[2*128+40:], 4095)
	copy(h, "EFI PART\x00\x00\x01\x00\x5c")
	le.PutUint64(h[72:], 2)
	le.PutUint32(h[80:], 128)
	le.PutUint32(h[84:], 128)
	le.PutUint32(h[88:], crc32.ChecksumIEEE(entries))
	le.PutUint32(h[16:], crc32.ChecksumIEEE(h[:92]))
	return b
}

func TestEFI(t *testing.T) {
	withMBR := func(kind string) []byte {
		b := make([]byte, 512)
		copy(b[446+16:], "\x00\x00\x00\x00"+kind+"\x00\x00\x00\x00\x08\x00\x00\x00\x08\x00\x00")
		copy(b[510:], "\x55\xaa")
		return b
	}
	for want, heads := range map[bool][][]byte{
		true:  {withGPT(512, efiInGPT), withGPT(4096, efiInGPT), withMBR("\xef")},
		false: {withGPT(512, "some other GUID!"), withMBR("\x83"), withGPT(512, efiInGPT)[:600], nil},
	} {
		for i, head := range heads {
			if got := (Sample{Head: head, Size: -1}).EFI(); got != want {
				t.Errorf("head %d of those that should be %t", i, want)
			}
		}
	}
}

func TestCheckCD(t *testing.T) {
	with := func(descriptor string) []byte {
		b := make([]byte, HeadSize)
		copy(b[descriptors:], descriptor)
		b[descriptors+80] = 100 // sectors
		return b
	}
	for _, c := range []struct {
		head []byte
		size int64
		want string
	}{
		{with("\x01CD001"), 100 * 2048, ""},
		{with("\x01CD001"), -1, ""},
		{with("\x00BEA01"), 1 << 20, ""},
		{with("\x01CD001"), 99 * 2048, "download it again"},
		{withGPT(512, efiInGPT), 1 << 30, "a disk with one partition, and no image of a CD"},
		{[]byte("\x1f\x8b\x08"), 3, "unpack it first"},
		{nil, 0, "empty"},
	} {
		if err := (Sample{Head: c.head, Size: c.size}).CheckCD(); (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%d bytes: %v, want %q", c.size, err, c.want)
		}
	}
}

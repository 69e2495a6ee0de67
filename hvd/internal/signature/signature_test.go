package signature

import (
	"bytes"
	"errors"
	"io"
	"testing"
)

func TestHolds(t *testing.T) {
	const size = 8<<20 + 512
	for _, c := range []struct {
		at         int
		data, want string
	}{
		{0, "", ""},
		{0, "DUETMIRR", Mirror},
		{4096, "DUETMIRR", Mirror},
		{0, FillMagic + string(make([]byte, 4088)) + "DUETMIRR", Fill},
		{1 << 20, "DUETVOL\x00\x01", Volume},
		{0, "DUETWITN", Witness},
		{510, "\x55\xaaEFI PART", "a GPT partition table"},
		{4096, "EFI PART", "a GPT partition table"},
		{510, "\x55\xaa", "an MBR partition table"},
		{1080, "\x53\xef", "an ext2, ext3 or ext4 file system"},
		{512, "LABELONE", "an LVM physical volume"},
		{4096, "\xfc\x4e\x2b\xa9", "a member of a Linux RAID"},
		{1 << 20, "\x0d\xd0\x01\xc0", "a VMFS datastore"},
		{132 << 10, "\x0c\xb1\xba", "a ZFS pool"},
		{70000, "x", "unknown data"},
		{4 << 20, "x", "unknown data"},
		{size - 1, "x", "unknown data"},
	} {
		disk := make([]byte, size)
		copy(disk[c.at:], c.data)
		if got, err := Holds(bytes.NewReader(disk), size); got != c.want || err != nil {
			t.Errorf("%q at %d: %q, %v", c.data, c.at, got, err)
		}
	}
	if _, err := Holds(bytes.NewReader(make([]byte, size/2)), size); !errors.Is(err, io.EOF) {
		t.Errorf("a disk whose second half fails: %v", err)
	}
}

func FuzzHolds(f *testing.F) {
	f.Add([]byte("DUETMIRR"), uint16(0))
	f.Add([]byte{}, uint16(2056))
	f.Fuzz(func(t *testing.T, start []byte, blocks uint16) {
		disk := make([]byte, (int(blocks%4096)+1)*512)
		copy(disk, start[:min(len(start), Head)])
		if got, err := Holds(bytes.NewReader(disk), int64(len(disk))); err != nil || (got == "") != zero(disk) {
			t.Errorf("%q, %v", got, err)
		}
	})
}

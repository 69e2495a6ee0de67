package volume

import (
	"encoding/binary"
	"errors"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/diskimage"
)

// TestTakesImage shows images to a VM's disks of 10 MiB.
func TestTakesImage(t *testing.T) {
	const mib = 1 << 20
	def := Definition{Name: "db", Disks: []DiskDef{{Name: "root", SizeBytes: 10 * mib}, {Name: "data", SizeBytes: 10 * mib}}}
	zeros := make([]byte, diskimage.HeadSize)
	table := func(end int64) []byte { // one partition that ends there
		b := make([]byte, diskimage.HeadSize)
		b[450], b[510], b[511] = 0x83, 0x55, 0xaa
		binary.LittleEndian.PutUint32(b[454:], 2048)
		binary.LittleEndian.PutUint32(b[458:], uint32(end/512-2048))
		return b
	}
	vhd := append([]byte("conectix"), make([]byte, diskimage.EndSize-8)...)
	squashfs := append([]byte("hsqs"), zeros[4:]...)
	const disk = "a disk with one partition"
	for _, c := range []struct {
		name, disk      string
		sample          diskimage.Sample
		what, note, err string
	}{
		{"as large as the disk", "root", diskimage.Sample{Head: table(10 * mib), Size: 10 * mib}, disk, "", ""},
		{"no whole sector at its end", "root", diskimage.Sample{Head: table(9 * mib), Size: 9*mib + 100}, disk, "", ""},
		{"too large, by its unused end", "root", diskimage.Sample{Head: table(9 * mib), Size: 12*mib + 1}, disk, "", "disk image has 12 MiB, the virtual disk only 10 MiB: make it larger first: duet disk grow db root 13M"},
		{"too large by a byte", "data", diskimage.Sample{Head: zeros, Size: 10*mib + 1}, "a disk without a partition table", "", "disk image has 10485761 bytes, the virtual disk only 10485760 bytes: make it larger first: duet disk grow db data 11M"},
		{"from a pipe, and too large", "root", diskimage.Sample{Head: table(30 * mib), Size: -1}, disk, "", "disk image has 30 MiB, the virtual disk only 10 MiB: make it larger first: duet disk grow db root 30M (so much do its partitions take)"},
		{"from a pipe", "root", diskimage.Sample{Head: table(10 * mib), Size: -1}, disk, "", ""},
		{"a part is missing", "root", diskimage.Sample{Head: table(10 * mib), Size: 2 * mib}, disk, "the image has 2097152 bytes, and its partitions take 10 MiB: if it was copied or downloaded, a part may be missing", ""},
		{"a VHD of fixed size", "root", diskimage.Sample{Head: table(10 * mib), End: vhd, Size: 10*mib + 512}, disk, "", "disk image is a VHD file, which has 512 bytes more than its disk: convert it first: qemu-img convert -f vpc -O raw FILE disk.raw"},
		{"one with room behind it", "root", diskimage.Sample{Head: table(9 * mib), End: vhd, Size: 9*mib + 512}, disk, "", ""},
		{"empty", "root", diskimage.Sample{}, "", "", "disk image is empty"},
		{"what can't start", "root", diskimage.Sample{Head: squashfs, Size: mib}, "a squashfs, as live CDs have", "", "disk image is a squashfs, as live CDs have, from which no VM starts: "},
		{"an archive", "root", diskimage.Sample{Head: []byte("PK\x03\x04"), Size: mib}, "a ZIP archive", "", "disk image is a ZIP archive, from which no VM starts: unpack it first: unzip FILE"},
		{
			"an archive on another disk, as on a tape", "data",
			diskimage.Sample{Head: []byte("PK\x03\x04"), Size: mib},
			"a ZIP archive",
			"disk data gets a ZIP archive as it is; if that isn't meant: unpack it first: unzip FILE", "",
		},
		{"the same on another disk", "data", diskimage.Sample{Head: squashfs, Size: mib}, "a squashfs, as live CDs have", "", ""},
	} {
		what, note, err := def.TakesImage(c.disk, c.sample)
		if what != c.what || note != c.note || (err == nil) != (c.err == "") || err != nil && (!strings.HasPrefix(err.Error(), c.err) || !errors.Is(err, ErrImage)) {
			t.Errorf("%s: %q, %q, %v", c.name, what, note, err)
		}
	}
}

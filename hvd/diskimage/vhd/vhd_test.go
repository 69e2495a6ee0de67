package vhd

import (
	"os"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/diskimage/imagetest"
	"github.com/duet-ft/duet/hvd/diskimage/pieces"
)

// TestMadeByQEMU compares disks with what qemu-img made the files of. Without force_size they are a little larger.
func TestMadeByQEMU(t *testing.T) {
	for i, options := range []string{"subformat=dynamic", "subformat=dynamic,force_size", "subformat=fixed", "subformat=fixed,force_size"} {
		t.Run(options, func(t *testing.T) {
			raw := imagetest.Raw(uint64(i), 9<<20+512*i)
			dir := imagetest.Make(t, raw, "qemu-img convert -t unsafe -O vpc -o "+options+" disk.raw x")
			d, err := Open(imagetest.Open(t, dir, "x"))
			if err != nil {
				t.Fatal(err)
			}
			imagetest.Compare(t, d, raw, uint64(i))
			if strings.Contains(options, "force_size") && d.Size() != int64(len(raw)) {
				t.Errorf("%d bytes, want %d", d.Size(), len(raw))
			}
		})
	}
}

// TestPatterns compares disks of random sizes and allocations.
func TestPatterns(t *testing.T) {
	imagetest.Patterns(t, Open, []string{"-O vpc", "-O vpc -o force_size", "-O vpc -o subformat=fixed"})
}

// TestRefused opens files that aren't whole.
func TestRefused(t *testing.T) {
	const convert = "qemu-img convert -t unsafe -O vpc disk.raw x; "
	for _, c := range []struct{ make, want string }{
		{convert + "truncate -s -512 x", ""}, // the footer alone is missing
		{convert + "truncate -s -1M x", "a part of it is missing"},
		{convert + "truncate -s 100 x", "a part of it is missing"},
		{convert + `printf 1 | dd of=x bs=1 seek=50 conv=notrunc status=none`, "the file is damaged"},
		{convert + `printf 1 | dd of=x bs=1 seek=530 conv=notrunc status=none`, "the file is damaged"},
	} {
		t.Run(c.make, func(t *testing.T) {
			d, err := Open(imagetest.Open(t, imagetest.Make(t, imagetest.Raw(3, 4<<20), c.make), "x"))
			imagetest.Refused(t, d, err, c.want)
		})
	}
}

// TestParent changes the kind of a disk, and its sum.
func TestParent(t *testing.T) {
	dir := imagetest.Make(t, make([]byte, 1<<20), "qemu-img convert -O vpc disk.raw x")
	b, err := os.ReadFile(dir + "/x")
	if err != nil {
		t.Fatal(err)
	}
	b[63]++
	_, err = Open(imagetest.Bytes(b))
	if err == nil || !strings.Contains(err.Error(), "doesn't match its checksum") {
		t.Error(err)
	}
	b[67]--
	if _, err := Open(imagetest.Bytes(b)); err == nil || !strings.Contains(err.Error(), "differs from another disk, its parent") {
		t.Error(err)
	}
}

// FuzzOpen changes bytes of a file, and corrects the sums.
func TestTenfold(t *testing.T) {
	imagetest.Tenfold(t, Open, "-O vpc -o subformat=dynamic,force_size", 2<<20, 2)
}

func FuzzOpen(f *testing.F) {
	dir := imagetest.Make(f, imagetest.Raw(5, 40<<10), "qemu-img convert -O vpc disk.raw x; qemu-img convert -O vpc -o subformat=fixed disk.raw y")
	var files [][]byte
	for _, name := range []string{"x", "y"} {
		b, err := os.ReadFile(dir + "/" + name)
		if err != nil {
			f.Fatal(err)
		}
		files = append(files, b)
	}
	f.Add(true, []byte("\x30\x00\x00\x00\x02ab"))
	f.Add(false, []byte("\x10\x02\x00\x00\x02ab"))
	f.Add(false, []byte("\x00\x06\x00\x00\x04\x00\x00\x00\x01"))
	f.Fuzz(func(t *testing.T, fixed bool, patches []byte) {
		b := files[0]
		if fixed {
			b = files[1]
		}
		b = imagetest.Patched(b, patches)
		correct(b[:512], 64)
		correct(b[512:1536], 36)
		correct(b[len(b)-512:], 64)
		imagetest.Survive(t, func() (*pieces.Disk, error) { return Open(imagetest.Bytes(b)) })
	})
}

func correct(b []byte, sum int) {
	n := uint32(0)
	for i, c := range b {
		if i < sum || i >= sum+4 {
			n += uint32(c)
		}
	}
	n = ^n
	b[sum], b[sum+1], b[sum+2], b[sum+3] = byte(n>>24), byte(n>>16), byte(n>>8), byte(n)
}

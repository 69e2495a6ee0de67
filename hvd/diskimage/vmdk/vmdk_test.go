package vmdk

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/diskimage/imagetest"
	"github.com/duet-ft/duet/hvd/diskimage/pieces"
)

// in opens a disk in a directory.
func in(tb testing.TB, dir string) (*pieces.Disk, error) {
	return Open(imagetest.Open(tb, dir, "x.vmdk"), func(name string) (pieces.File, error) {
		if _, err := os.Stat(filepath.Join(dir, name)); err != nil {
			return nil, err
		}
		return imagetest.Open(tb, dir, name), nil
	})
}

// TestMadeByQEMU compares disks with what qemu-img made the files of.
func TestMadeByQEMU(t *testing.T) {
	for i, options := range []string{
		"subformat=monolithicSparse",
		"subformat=monolithicSparse,zeroed_grain=on",
		"subformat=monolithicSparse,compat6,adapter_type=lsilogic",
		"subformat=monolithicFlat",
		"subformat=streamOptimized",
		"subformat=twoGbMaxExtentSparse",
		"subformat=twoGbMaxExtentFlat",
	} {
		t.Run(options, func(t *testing.T) {
			raw := imagetest.Raw(uint64(i), 3<<20+512*i)
			dir := imagetest.Make(t, raw, "qemu-img convert -t unsafe -O vmdk -o "+options+" disk.raw x.vmdk")
			d, err := in(t, dir)
			if err != nil {
				t.Fatal(err)
			}
			imagetest.Compare(t, d, raw, uint64(i))
		})
	}
}

// TestSplit reads disks in several files, of which each has at most 2 GiB.
func TestSplit(t *testing.T) {
	for _, format := range []string{"twoGbMaxExtentSparse", "twoGbMaxExtentFlat"} {
		dir := imagetest.Make(t, nil, `truncate -s 5G disk.raw
			printf one | dd of=disk.raw bs=1 seek=2147483646 conv=notrunc status=none
			printf two | dd of=disk.raw bs=1 seek=5368709117 conv=notrunc status=none
			qemu-img convert -t unsafe -O vmdk -o subformat=`+format+` disk.raw x.vmdk`)
		d, err := in(t, dir)
		if err != nil {
			t.Fatal(err)
		}
		if d.Size() != 5<<30 {
			t.Errorf("%s: %d bytes", format, d.Size())
		}
		for at, want := range map[int64]string{2147483645: "\x00one\x00", 5368709117: "two"} {
			got := make([]byte, len(want))
			if _, err := d.ReadAt(got, at); err != nil || string(got) != want {
				t.Errorf("%s: byte %d: %q, want %q (%v)", format, at, got, want, err)
			}
		}
		if _, err := d.Check(); err != nil {
			t.Error(err)
		}
	}
}

// TestPatterns compares disks of random sizes and allocations.
func TestPatterns(t *testing.T) {
	imagetest.Patterns(t, func(f pieces.File) (*pieces.Disk, error) { return Open(f, nil) }, []string{
		"-O vmdk", "-O vmdk -o subformat=streamOptimized", "-O vmdk -o zeroed_grain=on",
	})
}

// TestRefused opens files that aren't whole disks, and descriptions that people or other programs wrote.
func TestRefused(t *testing.T) {
	const convert = "qemu-img convert -t unsafe -O vmdk disk.raw x.vmdk; "
	text := func(lines string) string {
		return "printf '# Disk DescriptorFile\\nversion=1\\nCID=12345678\\n" + lines + "' > x.vmdk"
	}
	for _, c := range []struct{ make, want string }{
		{convert + "mv x.vmdk base.vmdk; qemu-img create -q -f vmdk -b base.vmdk -F vmdk x.vmdk", `which holds only what differs from the disk "base.vmdk"`},
		{convert + "truncate -s 300k x.vmdk", "the file is damaged, or a part of it is missing"},
		{convert + "truncate -s 30 x.vmdk", "the file is damaged, or a part of it is missing"},
		{convert + `printf '\001' | dd of=x.vmdk bs=1 seek=72 conv=notrunc status=none`, "it was in use when it was copied"},
		{convert + `printf '\004' | dd of=x.vmdk bs=1 seek=4 conv=notrunc status=none`, "a newer version"},
		{convert + `printf '\n' | dd of=x.vmdk bs=1 seek=75 conv=notrunc status=none`, "changed its ends of lines"},
		{"printf COWD > x.vmdk", "remove the VM's snapshots in VMware"},
		{text(`parentCID=ffffffff\nRW 100 FLAT "disk.raw" 0\n`), ""},
		{text(`parentCID=ffffffff\r\nRW 10 ZERO\r\nRW 100 VMFS "disk.raw"\r\n`), ""},
		{text(`parentCID=ffffffff\nRW 100 VMFS "gone-flat.vmdk"\n`), `in the file "gone-flat.vmdk", which has to be in the same directory`},
		{text(`parentCID=ffffffff\nRW 100 FLAT "/etc/passwd" 0\n`), `in the file "/etc/passwd", which has to be in the same directory`},
		{text(`parentCID=ffffffff\nRW 100 FLAT "..\\\\x" 0\n`), "has to be in the same directory"},
		{text(`parentCID=11111111\nparentFileNameHint="a.vmdk"\nRW 100 VMFSSPARSE "x-delta.vmdk"\n`), `differs from the disk "a.vmdk"`},
		{text(`parentCID=ffffffff\nRW 100 SESPARSE "x-sesparse.vmdk"\n`), "remove the VM's snapshots"},
		{text(`parentCID=ffffffff\nRW 100 VMFSRDM "x-rdm.vmdk"\n`), "on a device of its old host"},
		{text(`parentCID=ffffffff\nencryption.keySafe = "x"\nRW 100 FLAT "disk.raw" 0\n`), "it is encrypted"},
		{text(`parentCID=ffffffff\nRW 9000 FLAT "disk.raw" 0\n`), "a part of it is missing"},
		{text(`parentCID=ffffffff\nRW 9999999999999999999 FLAT "disk.raw" 0\n`), "has the line"},
		{text(`parentCID=ffffffff\nRW 100 FLAT\n`), "has the line"},
		{text(`parentCID=ffffffff\n`), "lists 0 files"},
	} {
		t.Run(c.make, func(t *testing.T) {
			dir := imagetest.Make(t, imagetest.Raw(3, 4<<20), strings.Replace(c.make, "printf", "env printf", 1))
			d, err := in(t, dir)
			imagetest.Refused(t, d, err, c.want)
		})
	}
}

func FuzzOpen(f *testing.F) {
	for _, options := range []string{"subformat=monolithicSparse", "subformat=streamOptimized", "subformat=monolithicFlat"} {
		dir := imagetest.Make(f, imagetest.Raw(5, 40<<10), "qemu-img convert -O vmdk -o "+options+" disk.raw x.vmdk")
		b, err := os.ReadFile(dir + "/x.vmdk")
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	f.Add([]byte("# Disk DescriptorFile\nparentCID=ffffffff\nRW 100 FLAT \"a\" 3\nRW 5 ZERO\nRW 7 SPARSE \"b\"\n"))
	f.Fuzz(func(t *testing.T, b []byte) {
		imagetest.Survive(t, func() (*pieces.Disk, error) {
			return Open(imagetest.Bytes(b), func(string) (pieces.File, error) { return imagetest.Bytes(b), nil })
		})
	})
}

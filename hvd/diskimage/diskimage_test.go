package diskimage

import (
	"bytes"
	"encoding/binary"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
)

// tool finds a program, also where only root has it on the PATH.
func tool(t testing.TB, name string) string {
	t.Helper()
	for _, n := range []string{name, "/sbin/" + name, "/usr/sbin/" + name} {
		if path, err := exec.LookPath(n); err == nil {
			return path
		}
	}
	t.Skipf("%s isn't installed", name)
	return ""
}

// do runs a shell's line in a directory.
func do(t testing.TB, dir, line string) {
	t.Helper()
	cmd := exec.Command("sh", "-ec", line)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "PATH="+os.Getenv("PATH")+":/sbin:/usr/sbin")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", line, err, out)
	}
}

// sample reads a file's, and checks that it arrives whole.
func sample(t testing.TB, path string) Sample {
	t.Helper()
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		t.Fatal(err)
	}
	s, err := Read(f, info.Size())
	if err != nil {
		t.Fatal(err)
	}
	back, err := Parse(s.Bytes(), s.Size)
	if err != nil || !bytes.Equal(back.Head, s.Head) || !bytes.Equal(back.End, s.End) || back.Size != s.Size {
		t.Errorf("%s: a sample of %d and %d bytes travels as %d and %d (%v)", path, len(s.Head), len(s.End), len(back.Head), len(back.End), err)
	}
	return s
}

// source makes a disk of 4 MiB with one partition, disk.raw, as the tools below read it.
func source(t testing.TB) string {
	t.Helper()
	dir := t.TempDir()
	b := make([]byte, 4<<20)
	b[450] = 0x83
	binary.LittleEndian.PutUint32(b[454:], 2048)
	binary.LittleEndian.PutUint32(b[458:], 4096)
	b[510], b[511] = 0x55, 0xaa
	copy(b[1<<20:], "the partition")
	if err := os.WriteFile(filepath.Join(dir, "disk.raw"), b, 0o644); err != nil {
		t.Fatal(err)
	}
	return dir
}

// TestOtherFormats has the tools make what people bring, and carries out the command that the refusal names: the disk is the same then.
func TestOtherFormats(t *testing.T) {
	for _, c := range []struct{ tool, make, what, cure string }{
		{"qemu-img", "qemu-img convert -O qcow2 disk.raw x", "a qcow2 file", ""},
		{"qemu-img", "qemu-img convert -O vmdk disk.raw x", "a VMDK file", ""},
		{"qemu-img", "qemu-img convert -O vmdk -o subformat=streamOptimized disk.raw x", "a VMDK file", ""},
		{"qemu-img", "qemu-img convert -O vmdk -o subformat=monolithicFlat disk.raw x", "the description of a VMDK, whose content is in the files beside it that it names", ""},
		{"qemu-img", "qemu-img convert -O vpc disk.raw x", "a VHD file", ""},
		{"qemu-img", "qemu-img convert -O vhdx disk.raw x", "a VHDX file", ""},
		{"qemu-img", "qemu-img convert -O vdi disk.raw x", "a VDI file", ""},
		{"qemu-img", "qemu-img convert -O qed disk.raw x", "a QED file", ""},
		{"qemu-img", "qemu-img convert -O parallels disk.raw x", "a Parallels disk", ""},
		{"gzip", "gzip -c disk.raw > x", "a file compressed by gzip", "gzip -dc FILE > disk.raw"},
		{"xz", "xz -c disk.raw > x", "a file compressed by xz", "xz -dc FILE > disk.raw"},
		{"zstd", "zstd -qc disk.raw > x", "a file compressed by Zstandard", "zstd -dc FILE > disk.raw"},
		{"bzip2", "bzip2 -c disk.raw > x", "a file compressed by bzip2", "bzip2 -dc FILE > disk.raw"},
		{"lz4", "lz4 -qc disk.raw > x", "a file compressed by LZ4", "lz4 -dc FILE > disk.raw"},
		{"zip", "zip -q x.zip disk.raw; mv x.zip x", "a ZIP archive", "unzip FILE"},
		{"7z", "7z a x.7z disk.raw; mv x.7z x", "a 7z archive", "7z x FILE"},
		{"tar", "tar cf x disk.raw", "a tar archive", "tar xf FILE"},
		{"qemu-img", "echo '<Envelope/>' > vm.ovf; qemu-img convert -O vmdk disk.raw d.vmdk; tar cf x vm.ovf d.vmdk", "an OVA archive", "tar xf FILE; qemu-img convert -O raw d.vmdk disk.raw"},
	} {
		t.Run(strings.Fields(c.make)[0]+" "+c.what, func(t *testing.T) {
			tool(t, c.tool)
			dir := source(t)
			want, err := os.ReadFile(filepath.Join(dir, "disk.raw"))
			if err != nil {
				t.Fatal(err)
			}
			do(t, dir, c.make)
			k := Look(sample(t, filepath.Join(dir, "x")))
			if k.What != c.what || k.Use == Disk {
				t.Fatalf("%+v, want %s", k, c.what)
			}
			if c.cure == "" {
				c.cure = "qemu-img convert -O raw FILE disk.raw"
			}
			if !strings.Contains(k.Cure, strings.Split(c.cure, ";")[0]) {
				t.Errorf("the cure is %q, and the one that was tried %q", k.Cure, c.cure)
			}
			do(t, dir, "rm disk.raw; "+strings.ReplaceAll(c.cure, "FILE", "x"))
			got, err := os.ReadFile(filepath.Join(dir, "disk.raw"))
			if err != nil || !bytes.HasPrefix(got, want) || len(bytes.Trim(got[len(want):], "\x00")) > 0 {
				t.Errorf("%s makes a disk of %d bytes, which isn't the one of %d (%v)", c.cure, len(got), len(want), err)
			}
		})
	}
}

// TestDisks looks at what a disk can hold.
func TestDisks(t *testing.T) {
	files := "mkdir -p f/boot; echo text > f/boot/readme; "
	for _, c := range []struct {
		tool, make, what string
		use              Use
		needs            int64
	}{
		{"sh", "mv disk.raw x", "a disk with one partition", Disk, 3 << 20},
		{"sfdisk", "truncate -s 8M x; printf 'label: gpt\n,2M\n,1M\n,\n' | sfdisk -q x", "a disk with 3 partitions", Disk, 8<<20 - 1<<20},
		{"sfdisk", "truncate -s 8M x; printf ',2M\n,,E\n,1M\n,2M\n' | sfdisk -q x", "a disk without a partition table", Disk, 0}, // it goes on elsewhere
		{"mke2fs", files + "mke2fs -q -t ext4 -d f x 4M", "an ext2, ext3 or ext4 file system", Disk, 0},
		{"mkfs.xfs", "truncate -s 300M x; mkfs.xfs -q x", "an XFS file system", Disk, 0},
		{"qemu-img", "qemu-img convert -O vpc -o subformat=fixed,force_size disk.raw x", "a disk with one partition", Disk, 3 << 20},
		{"mksquashfs", files + "mksquashfs f x -quiet", "a squashfs, as live CDs have", DataDisk, 0},
		{"genisoimage", files + "genisoimage -quiet -o x f", "an installation CD or another CD (ISO 9660)", DataDisk, 0},
		{
			"xorriso", files + "truncate -s 2M e; xorriso -as mkisofs -quiet -o x --protective-msdos-label -partition_offset 16 -append_partition 2 0xef e f",
			"an installation CD or another CD (ISO 9660)", DataDisk, -1,
		},
		{
			"xorriso", files + "truncate -s 2M e; xorriso -as mkisofs -quiet -o x -appended_part_as_gpt -append_partition 2 0xef e f",
			"an installation CD or another CD (ISO 9660)", DataDisk, -1,
		},
		{"genisoimage", files + "genisoimage -quiet -o x f; truncate -s 64M x; printf ',\n' | sfdisk -q --wipe never x", "a disk with one partition", Disk, 64 << 20},
		{"genisoimage", files + "genisoimage -quiet -o x f; truncate -s 64M x; mke2fs -q -F -t ext4 x", "an ext2, ext3 or ext4 file system", Disk, 0},
	} {
		t.Run(c.make[strings.LastIndex(c.make, ";")+1:], func(t *testing.T) {
			tool(t, c.tool)
			if strings.Contains(c.make, "sfdisk") {
				tool(t, "sfdisk")
			}
			dir := source(t)
			do(t, dir, c.make)
			s := sample(t, filepath.Join(dir, "x"))
			if k := Look(s); k.What != c.what || k.Use != c.use {
				t.Errorf("%+v, want %s", k, c.what)
			}
			if got, want := s.FixedVHD(), strings.Contains(c.make, "subformat=fixed"); got != want {
				t.Errorf("a VHD of fixed size: %t", got)
			} else if want {
				do(t, dir, "qemu-img convert -f vpc -O raw x back; cmp back disk.raw")
			}
			s.Size, s.End = -1, nil // as it comes by a pipe
			if k := Look(s); k.What != c.what || k.Use != c.use {
				t.Errorf("by a pipe: %+v, want %s", k, c.what)
			}
			if n := s.Needs(); c.needs >= 0 && n != c.needs {
				t.Errorf("its partitions need %d bytes, want %d", n, c.needs)
			}
		})
	}
}

func TestText(t *testing.T) {
	page := "\r\n<!DOCTYPE html>\n<html>"
	for b, want := range map[string]string{
		"x":                                  "a text file",
		"\xef\xbb\xbfGrüße\r\n":              "a text file",
		"\xff\xfet\x00e\x00x\x00t\x00":       "a text file",
		strings.Repeat("ü", HeadSize/2):      "a text file",
		"x" + strings.Repeat("ü", HeadSize):  "a text file", // cut in the middle of a letter
		page:                                 "a web page",
		"\n# disk DescriptorFile\r\nversion": "the description of a VMDK, whose content is in the files beside it that it names",
		"\x00":                               "a disk without a partition table",
		"\xff\xfe\x01\x02":                   "a disk without a partition table",
		"text\x00":                           "a disk without a partition table",
		"\xffn":                              "a disk without a partition table",
	} {
		s, whole, err := Start(strings.NewReader(b), -1)
		if got := Look(s); err != nil || got.What != want || (got.Use == Disk) != (want == "a disk without a partition table") {
			t.Errorf("%.20q: %+v (%v), want %s", b, got, err, want)
		}
		if all, err := io.ReadAll(whole); string(all) != b || err != nil {
			t.Errorf("%.20q: %d of %d bytes are left (%v)", b, len(all), len(b), err)
		}
	}
}

// TestSamplesThatAreCut: what breaks off isn't taken for an image's end.
func TestSamplesThatAreCut(t *testing.T) {
	broken := func(b string) io.Reader {
		return io.MultiReader(strings.NewReader(b), iotest.ErrReader(io.ErrUnexpectedEOF))
	}
	if _, _, err := Start(broken(""), 5); err == nil {
		t.Error("nothing came, and no error")
	}
	if _, whole, err := Start(broken("some"), 5); err != nil {
		t.Error(err)
	} else if _, err := io.ReadAll(whole); err == nil {
		t.Error("a stream that broke off ends properly")
	}
	if _, err := Read(strings.NewReader("short"), 100); err == nil {
		t.Error("a file that is shorter than it was")
	}
	for _, c := range []struct {
		n    int
		size int64
	}{{0, 1}, {100, 200}, {HeadSize, -1}, {HeadSize + 1, 1 << 20}, {HeadSize + EndSize + 1, 1 << 20}} {
		_, err := Parse(make([]byte, c.n), c.size)
		if (err == nil) != (c.n == HeadSize) {
			t.Errorf("%d bytes of %d: %v", c.n, c.size, err)
		}
	}
}

func FuzzLook(f *testing.F) {
	f.Add([]byte("QFI\xfb"), int64(-1))
	f.Add([]byte("\xff\xfea"), int64(3))
	iso := make([]byte, 40<<10)
	copy(iso[32769:], "CD001")
	f.Add(iso, int64(1<<20))
	mbr := make([]byte, 512)
	mbr[450], mbr[454], mbr[458], mbr[510], mbr[511] = 0x83, 1, 1, 0x55, 0xaa
	f.Add(mbr, int64(512))
	f.Fuzz(func(t *testing.T, b []byte, size int64) {
		s, err := Parse(b, size)
		if err != nil {
			return
		}
		if k := Look(s); k.What == "" || (k.Cure == "") != (k.Use == Disk) {
			t.Errorf("%+v", k)
		}
		if s.Needs() < 0 {
			t.Error("partitions of less than nothing")
		}
	})
}

func TestOlderCompressorsAndVMXAreNoDisks(t *testing.T) {
	for head, want := range map[string]string{
		"LZIP\x01\x0c\x00":        "lzip -dc",
		"\x1f\x9d\x90\x00":        "gzip -dc",
		"\x1f\x9d\x8c\x00":        "gzip -dc",
		"\x02\x21\x4c\x18":        "lz4 -dc",
		`virtualHW.version = "8"`: "duet vm import",
	} {
		if k := Look(Sample{Head: []byte(head), Size: -1}); k.Use == Disk || !strings.Contains(k.Cure, want) {
			t.Errorf("%q: %+v", head, k)
		}
	}
}

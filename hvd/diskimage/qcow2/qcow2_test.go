package qcow2

import (
	"os"
	"testing"

	"github.com/duet-ft/duet/hvd/diskimage/imagetest"
	"github.com/duet-ft/duet/hvd/diskimage/pieces"
)

// TestMadeByQEMU compares disks with what qemu-img made the files of.
func TestMadeByQEMU(t *testing.T) {
	for i, options := range []string{
		"-O qcow2",
		"-O qcow2 -o compat=0.10",
		"-O qcow2 -o compat=0.10 -c",
		"-O qcow2 -c",
		"-O qcow2 -c -o compression_type=zstd",
		"-O qcow2 -o cluster_size=512",
		"-O qcow2 -c -o cluster_size=512",
		"-O qcow2 -c -o cluster_size=4k,compression_type=zstd",
		"-O qcow2 -o cluster_size=2M",
		"-O qcow2 -c -o cluster_size=2M",
		"-O qcow2 -c -o cluster_size=2M,compression_type=zstd",
		"-O qcow2 -o extended_l2=on",
		"-O qcow2 -o extended_l2=on,cluster_size=16k",
		"-O qcow2 -c -o extended_l2=on,cluster_size=128k",
		"-O qcow2 -o lazy_refcounts=on,refcount_bits=1",
		"-O qcow2 -o preallocation=metadata",
		"-O qcow2 -o preallocation=full",
		"-O qcow2 -S 0",
	} {
		t.Run(options, func(t *testing.T) {
			raw := imagetest.Raw(uint64(i), 3<<20+512*i)
			dir := imagetest.Make(t, raw, "qemu-img convert -t unsafe "+options+" disk.raw x")
			d, err := Open(imagetest.Open(t, dir, "x"))
			if err != nil {
				t.Fatal(err)
			}
			imagetest.Compare(t, d, raw, uint64(i))
		})
	}
}

// TestWrites has QEMU write to a disk: zeros over data, parts of clusters, and what a snapshot keeps.
func TestWrites(t *testing.T) {
	for _, options := range []string{"cluster_size=64k", "extended_l2=on", "compat=0.10", "cluster_size=1k,lazy_refcounts=on"} {
		t.Run(options, func(t *testing.T) {
			dir := imagetest.Make(t, imagetest.Raw(1, 4<<20), `qemu-img convert -O qcow2 -c -o `+options+` disk.raw x
				qemu-io -f qcow2 -c 'write -P 7 5k 100k' -c 'write -z 64k 128k' -c 'write -z -u 1M 300k' -c 'discard 2M 70k' -c 'write -P 9 1100k 3k' x
				qemu-io -f qcow2 -c 'write -c -P 3 3M 64k' x || true # only with clusters of that size
				qemu-img snapshot -c before x
				qemu-io -f qcow2 -c 'write -P 8 0 3k' x
				qemu-img convert -O raw x disk.raw`)
			raw, err := os.ReadFile(dir + "/disk.raw")
			if err != nil {
				t.Fatal(err)
			}
			d, err := Open(imagetest.Open(t, dir, "x"))
			if err != nil {
				t.Fatal(err)
			}
			imagetest.Compare(t, d, raw, 1)
		})
	}
}

// TestPatterns compares disks of random sizes and allocations.
func TestPatterns(t *testing.T) {
	imagetest.Patterns(t, Open, []string{
		"-O qcow2 -o cluster_size=512", "-O qcow2 -c -o cluster_size=4k", "-O qcow2 -o cluster_size=1M", "-O qcow2 -c", "-O qcow2 -o extended_l2=on,cluster_size=32k",
	})
}

// TestRefused has QEMU make files that can't be read, or aren't whole.
func TestRefused(t *testing.T) {
	for _, c := range []struct{ make, want string }{
		{"qemu-img create -q -f qcow2 -b disk.raw -F raw x", `only what differs from its backing file "disk.raw"`},
		{"qemu-img create -q -f qcow2 --object secret,id=s,data=key -o encrypt.format=aes,encrypt.key-secret=s x 1M", "it is encrypted"},
		{"qemu-img create -q -f qcow2 -o data_file=y x 1M", "whose content is in another file"},
		{"qemu-img convert -O qcow2 disk.raw x; truncate -s 400k x", "the file is damaged, or a part of it is missing"},
		{"qemu-img convert -O qcow2 -c disk.raw x; truncate -s 400k x", "the file is damaged, or a part of it is missing"},
		{"qemu-img convert -O qcow2 disk.raw x; truncate -s 40 x", "the file is damaged, or a part of it is missing"},
		{`qemu-img convert -O qcow2 disk.raw x; printf '\002' | dd of=x bs=1 seek=79 conv=notrunc status=none`, "qemu-img check -r all FILE"},
		{`qemu-img convert -O qcow2 disk.raw x; printf '\100' | dd of=x bs=1 seek=79 conv=notrunc status=none`, "features of a newer QEMU (bit 6)"},
		{`qemu-img convert -O qcow2 disk.raw x; printf '\001' | dd of=x bs=1 seek=79 conv=notrunc status=none`, ""},
	} {
		t.Run(c.make, func(t *testing.T) {
			dir := imagetest.Make(t, imagetest.Raw(3, 4<<20), c.make)
			d, err := Open(imagetest.Open(t, dir, "x"))
			imagetest.Refused(t, d, err, c.want)
		})
	}
}

func TestTenfold(t *testing.T) {
	imagetest.Tenfold(t, Open, "-O qcow2 -o cluster_size=512", 512, 1000)
	imagetest.Tenfold(t, Open, "-O qcow2 -c -o cluster_size=4k", 4<<10, 100)
}

func FuzzOpen(f *testing.F) {
	for _, options := range []string{"-o cluster_size=512", "-c -o cluster_size=512", "-c -o cluster_size=1k,compression_type=zstd", "-o cluster_size=16k,extended_l2=on"} {
		dir := imagetest.Make(f, imagetest.Raw(5, 40<<10), "qemu-img convert -O qcow2 "+options+" disk.raw x")
		b, err := os.ReadFile(dir + "/x")
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		imagetest.Survive(t, func() (*pieces.Disk, error) { return Open(imagetest.Bytes(b)) })
	})
}

package volumecmd

import (
	"bytes"
	"context"
	"testing"

	"github.com/duet-ft/duet/hvd/diskimage/imagetest"
)

// TestImportFormats imports the disks in files of other formats, and leaves a disk alone where a file isn't whole.
func TestImportFormats(t *testing.T) {
	b := newBench(t)
	b.ok("volume format --file /volume", "")
	b.ok("volume create --file /volume /db.json", "")
	raw := imagetest.Raw(1, 3<<20)
	b.dir = imagetest.Make(t, raw, "mv "+b.path("volume")+` .
		qemu-img convert -O qcow2 -c disk.raw a.qcow2
		qemu-img convert -O qcow2 disk.raw cut.qcow2
		truncate -s 700K cut.qcow2
		qemu-img convert -O vmdk disk.raw a.vmdk
		qemu-img convert -O vpc -o force_size disk.raw a.vhd
		qemu-img convert -O vhdx disk.raw a.vhdx
		qemu-img create -q -f qcow2 large.qcow2 5M
		(printf XFSB; head -c 4M disk.raw disk.raw) | gzip -1 >large.gz; zstd -q a.vmdk
		cp disk.raw x; printf XFSB | dd of=x conv=notrunc status=none; gzip -1 x
		tar cf a.ova a.vmdk a.qcow2`)
	for name, note := range map[string]string{
		"a.qcow2": "", "a.vmdk": "", "a.vmdk.zst": "", "a.vhd": "", "a.vhdx": "", "a.ova": "a.ova has 2 disks, a.vmdk, a.qcow2: the first one is taken", "a.ova/a.qcow2": "the disk is a.qcow2 of ",
	} {
		b.ok("disk import --file /volume db root /"+name, note)
		d, err := b.open().OpenDisk(context.Background(), "db", "root")
		if err != nil {
			t.Fatal(err)
		}
		got := make([]byte, 4<<20)
		if err := d.Read(context.Background(), 0, got); err != nil || !bytes.Equal(got, append(raw[:len(raw):len(raw)], make([]byte, 1<<20)...)) {
			t.Errorf("%s: the disk doesn't hold the image and zeros (%v)", name, err)
		}
		b.write("zeros", make([]byte, 1<<20))
		b.ok("disk import --file /volume --as-is db root /zeros", "")
	}
	b.ok("disk import --file /volume db root /a.qcow2", "")
	b.fails("disk import --file /volume db root /cut.qcow2", "cut.qcow2: the file is damaged, or a part of it is missing")
	b.fails("disk import --file /volume db root /large.gz", "it unpacks to more than there is room for (4 MiB)")
	b.ok("disk import --file /volume db root /x.gz", "is on disk root")
	b.fails("disk import --file /volume db root /large.qcow2", "make it larger first: duet disk grow db root 5M")
	b.ok("disk import --file /volume --as-is db root /cut.qcow2", "")
}

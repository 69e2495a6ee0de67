package volumecmd

import (
	"bytes"
	"errors"
	"testing"

	"github.com/duet-ft/duet/hvd/internal/localdisk"
	"github.com/duet-ft/duet/hvd/internal/mirror"
)

func TestDiskOfAMirror(t *testing.T) {
	const size = 64 << 20
	b := newBench(t)
	b.write("plain", make([]byte, size))
	b.ok("volume format --file /plain", "")
	want, err := b.run("volume list --file /plain")
	if err != nil {
		t.Fatal(err)
	}
	var disks []localdisk.Disk
	for _, name := range []string{"a", "b", "new"} {
		b.write(name, bytes.Join([][]byte{make([]byte, mirror.DataOffset), b.content("plain"), make([]byte, 1<<20)}, nil))
		d, err := localdisk.Files{Dir: b.dir}.Open(b.path(name))
		if err != nil {
			t.Fatal(err)
		}
		defer d.Close()
		disks = append(disks, d)
	}
	spec := mirror.Spec{Volume: mirror.NewID(), Bytes: size, BlockSize: 512}
	if err := errors.Join(mirror.FormatEqual(disks[0], disks[1], spec), mirror.Format(disks[2], spec, false)); err != nil {
		t.Fatal(err)
	}
	b.ok("volume list --file /a", want)
	b.ok("volume check --file /a", "64 MiB")
	b.fails("volume repair --file /a", "can only be read")
	b.fails("volume list --file /new", "resync is unfinished")
}

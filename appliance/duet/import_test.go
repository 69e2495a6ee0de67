package main

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/diskimage/imagetest"
)

// TestImportFormats sends the raw disks in files of other formats. What can't be read in order goes into a temporary file if it comes by a pipe.
func TestImportFormats(t *testing.T) {
	raw := append(bytes.Repeat([]byte{0xeb, 1}, 300), make([]byte, 4096-600)...)
	dir := imagetest.Make(t, raw, `qemu-img convert -O qcow2 -c disk.raw a.qcow2
		qemu-img convert -O qcow2 -c disk.raw bad.qcow2
		printf xxxx | dd of=bad.qcow2 bs=1 seek=327684 conv=notrunc status=none
		qemu-img create -q -f qcow2 -b disk.raw -F raw child.qcow2`)
	if err := os.WriteFile(filepath.Join(dir, "a.vmdk"), imagetest.StreamVMDK(raw), 0o600); err != nil {
		t.Fatal(err)
	}
	imagetest.Run(t, dir, "tar cf a.ova a.vmdk a.qcow2")
	h := &host{}
	s := serve(t, h)
	sent, done := fmt.Sprintf("as it is; import disk data of db, 4096 bytes: %q", raw), "disk data of VM db holds the image, 4096 bytes\n"
	const cut, file = "the image may be cut\n", "this kind of image can't be read in order: it goes into a temporary file in "
	for _, c := range []struct{ name, in, notes, err string }{
		{"a.qcow2", "", cut, ""},
		{"a.vmdk", "", cut, ""},
		{"a.ova", "", "a.ova has 2 disks, a.vmdk, a.qcow2: the first one is taken. Another one is named so: ", ""},
		{"a.ova/a.qcow2", "", "the disk is a.qcow2 of ", ""},
		{"-", "a.qcow2", file, ""},
		{"-", "a.vmdk", cut, ""},
		{"-", "a.ova", "standard input has 2 disks, a.vmdk, a.qcow2: the first one is taken", ""},
		{"child.qcow2", "", "is read through disk.raw", ""},
		{"-", "child.qcow2", "", `it holds only what differs from its backing file "disk.raw": name the file`},
		{"bad.qcow2", "", "", "the file is damaged"},
	} {
		h.asked = nil
		path, in := c.name, io.Reader(strings.NewReader(""))
		if c.in != "" {
			b, err := os.ReadFile(filepath.Join(dir, c.in))
			if err != nil {
				t.Fatal(err)
			}
			in = bytes.NewReader(b)
		} else {
			path = filepath.Join(dir, path)
		}
		var out, notes bytes.Buffer
		err := run(t.Context(), append(s.flags(), "disk", "import", "db", "data", path), in, &out, &notes)
		if c.err != "" {
			if err == nil || !strings.Contains(err.Error(), c.err) || len(h.asked) > 0 {
				t.Errorf("%s: %v; the host was asked for %.80q", c.name, err, h.asked)
			}
			continue
		}
		if err != nil || strings.Join(h.asked, "; ") != sent || out.String() != done || !strings.Contains(notes.String(), c.notes) {
			t.Errorf("%s %s: %v; the host was asked for %.80q; output %q, notes %q", c.name, c.in, err, h.asked, out.String(), notes.String())
		}
	}
}

// TestImportOfDamagedImage finds the damage only while the disk is sent.
func TestImportOfDamagedImage(t *testing.T) {
	dir := imagetest.Make(t, bytes.Repeat([]byte("repeated"), 1<<17), `qemu-img convert -O qcow2 -c disk.raw a.qcow2
		printf xxxx | dd of=a.qcow2 bs=1 seek=328684 conv=notrunc status=none`)
	s := serve(t, &host{})
	err := run(t.Context(), append(s.flags(), "disk", "import", "db", "data", dir+"/a.qcow2"), nil, io.Discard, io.Discard)
	if err == nil || !strings.HasPrefix(err.Error(), dir+"/a.qcow2: read byte ") || !strings.HasSuffix(err.Error(), "; disk data has only a part of what belongs on it now") {
		t.Error(err)
	}
}

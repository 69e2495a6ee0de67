package vdi

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/duet-ft/duet/hvd/diskimage/imagetest"
	"github.com/duet-ft/duet/hvd/diskimage/pieces"
)

func TestPatterns(t *testing.T) {
	imagetest.Patterns(t, Open, []string{"-O vdi", "-O vdi -o static=on"})
}

func file(tb testing.TB) []byte {
	b, err := os.ReadFile(filepath.Join(imagetest.Make(tb, []byte("data"), "qemu-img convert -t unsafe -O vdi disk.raw x"), "x"))
	if err != nil {
		tb.Fatal(err)
	}
	return b
}

func TestRefused(t *testing.T) {
	good := file(t)
	for patch, want := range map[string]string{
		"":                         "",
		"\x46\x00\x00\x00\x01\x02": "unknown version",
		"\x4c\x00\x00\x00\x01\x04": "its parent",
		"\x7a\x01\x00\x00\x01\x00": "blocks of 0",
		"\x00\x02\x00\x00\x01\x07": "a part of it is missing",
	} {
		d, err := Open(imagetest.Bytes(imagetest.Patched(good, []byte(patch))))
		imagetest.Refused(t, d, err, want)
	}
}

func FuzzOpen(f *testing.F) {
	good := file(f)[:2048]
	f.Add([]byte("\x78\x01\x00\x00\x04\x00\x02\x00\x00"))
	f.Fuzz(func(t *testing.T, patches []byte) {
		imagetest.Survive(t, func() (*pieces.Disk, error) { return Open(imagetest.Bytes(imagetest.Patched(good, patches))) })
	})
}

package ova

import (
	"archive/tar"
	"bytes"
	"strings"
	"testing"

	"github.com/duet-ft/duet/ftlink/tenfold"
)

func TestTenfold(t *testing.T) {
	tenfold.Check(t, "files of one name", 100, func(n int) tenfold.Parse {
		b := emptyFiles(t, n)
		return func() (int, error) {
			list, err := Files(bytes.NewReader(b))
			return len(list), err
		}
	})
}

func TestTenfoldLimit(t *testing.T) {
	if list, err := Files(bytes.NewReader(emptyFiles(t, maxFiles))); err != nil || len(list) != maxFiles {
		t.Errorf("as many files as there may be: %d, %v", len(list), err)
	}
	if _, err := Files(bytes.NewReader(emptyFiles(t, maxFiles+1))); err == nil || !strings.Contains(err.Error(), "more than 10000 files") {
		t.Errorf("one more: %v", err)
	}
}

// emptyFiles is an archive of n such.
func emptyFiles(t *testing.T, n int) []byte {
	var b bytes.Buffer
	if err := tar.NewWriter(&b).WriteHeader(&tar.Header{Name: "disk.vmdk", Typeflag: tar.TypeReg}); err != nil {
		t.Fatal(err)
	}
	return append(bytes.Repeat(b.Bytes(), n), make([]byte, 1024)...)
}

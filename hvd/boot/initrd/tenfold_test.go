package initrd

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/ulikunitz/xz"

	"github.com/duet-ft/duet/ftlink/tenfold"
)

func TestTenfold(t *testing.T) {
	walk := func(b []byte) tenfold.Parse {
		return func() (count int, err error) {
			err = Walk(b, func(File) error { count++; return nil })
			return count, err
		}
	}
	tenfold.Check(t, "files", 1000, func(n int) tenfold.Parse {
		return walk(pack(t, "gzip", archive(strings.Fields(tenfold.Lines(n, "usr/lib/file-%d content "))...)))
	})
	for method, part := range map[string][]byte{
		"nothing": archive("a", "b"), "gzip": pack(t, "gzip", archive("a", "b")), "zstd": pack(t, "zstd", archive("a", "b")), "xz": smallXZ(t),
	} {
		tenfold.Check(t, "parts packed by "+method, 20, func(n int) tenfold.Parse {
			return walk(bytes.Repeat(append(part, make([]byte, 16<<10)...), n))
		})
	}
}

// smallXZ is an archive of one file with the smallest dictionary: a larger one would hide all other costs.
func smallXZ(t *testing.T) []byte {
	var b bytes.Buffer
	w, err := xz.WriterConfig{DictCap: 4096}.NewWriter(&b)
	if err != nil {
		t.Fatal(err)
	}
	_, err = w.Write(archive("a", "b"))
	if err := errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

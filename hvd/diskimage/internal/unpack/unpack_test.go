package unpack

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/duet-ft/duet/hvd/diskimage/imagetest"
	"github.com/duet-ft/duet/hvd/diskimage/pieces"
)

var content = []byte(strings.Repeat("a text that repeats itself. ", 20))

func packed(tb testing.TB, command string) []byte {
	b, err := os.ReadFile(filepath.Join(imagetest.Make(tb, content, command+" <disk.raw >x"), "x"))
	if err != nil {
		tb.Fatal(err)
	}
	return b
}

func read(b []byte) ([]byte, error) { return io.ReadAll(Reader(Method(b), bytes.NewReader(b))) }

var commands = []string{"gzip", "zstd", "bzip2 -1", "xz --lzma2=dict=4k --block-size=300", "xz -0 -C crc32", "xz --lzma2=dict=4k -C sha256"}

func TestNoDamageGoesUnnoticed(t *testing.T) {
	for _, command := range commands {
		b := packed(t, command)
		if got, err := read(append(bytes.Clone(b), b...)); err != nil || !bytes.Equal(got, bytes.Repeat(content, 2)) {
			t.Errorf("%s, twice: %d bytes, %v", command, len(got), err)
		}
		for i := 10; i < len(b); i++ {
			if _, err := read(b[:i]); !errors.Is(err, pieces.ErrDamaged) {
				t.Errorf("%s, cut after %d of %d bytes: %v", command, i, len(b), err)
			}
			b[i] ^= 4
			if got, err := read(b); err == nil && !bytes.Equal(got, content) {
				t.Errorf("%s: a change of byte %d isn't noticed", command, i)
			}
			b[i] ^= 4
		}
		broken := fmt.Errorf("the line is cut")
		if _, err := io.ReadAll(Reader(Method(b), io.MultiReader(bytes.NewReader(b[:20]), iotest.ErrReader(broken)))); err != broken {
			t.Errorf("%s: %v", command, err)
		}
	}
}

func TestLargeWindowsAreRefused(t *testing.T) {
	advice := map[string]string{"xz": "xz -d", "zstd": "zstd -d --long=31"}
	for _, b := range [][]byte{
		packed(t, "xz --x86 --lzma2=dict=4k"), packed(t, "xz --lzma2=dict=192M,mf=hc3,mode=fast"),
		[]byte("\x28\xb5\x2f\xfd\x00\xa0\x01\x00\x00"), // a window of 1 GiB
	} {
		if _, err := read(b); err == nil || !strings.HasSuffix(err.Error(), "unpack it first, by "+advice[Method(b)]) {
			t.Error(err)
		}
	}
}

func FuzzReader(f *testing.F) {
	for _, command := range commands {
		f.Add(packed(f, command))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		_, _ = io.CopyN(io.Discard, Reader(Method(b), bytes.NewReader(b)), 1<<20)
	})
}

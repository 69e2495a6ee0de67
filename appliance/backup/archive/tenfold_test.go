package archive

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/ftlink/tenfold"
)

func TestTenfold(t *testing.T) {
	tenfold.Check(t, "files", 30, func(n int) tenfold.Parse {
		b := ofFiles(t, n, 100)
		return func() (count int, err error) {
			_, err = Read(bytes.NewReader(b), func(string, []byte) error { count++; return nil })
			return count, err
		}
	})
}

func TestTenfoldLimit(t *testing.T) {
	_, err := Read(bytes.NewReader(ofFiles(t, MaxSize/maxFile+1, maxFile)), func(string, []byte) error { return nil })
	if err == nil || !strings.Contains(err.Error(), "larger than 1 MiB") {
		t.Errorf("an archive that is too large: %v", err)
	}
}

func TestWriteMakesNothingTooLarge(t *testing.T) {
	files := map[string]string{}
	for i := range MaxSize/maxFile + 1 {
		files[fmt.Sprint("duet/file-", i)] = strings.Repeat("x", maxFile)
	}
	var b bytes.Buffer
	if err := Write(&b, fill(t, files), About{}); err == nil || b.Len() > 0 {
		t.Errorf("%d bytes were written: %v", b.Len(), err)
	}
}

// ofFiles makes an archive of n files of a size.
func ofFiles(t *testing.T, n, size int) []byte {
	var b bytes.Buffer
	out := tar.NewWriter(&b)
	err := add(out, aboutName, fmt.Appendf(nil, `{"format": 1, "files": %d}`, n), time.Unix(1, 0))
	for i := range n {
		err = errors.Join(err, add(out, fmt.Sprint("duet/file-", i), make([]byte, size), time.Unix(1, 0)))
	}
	if err := errors.Join(err, out.Close()); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

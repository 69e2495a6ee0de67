package vmdk

import (
	"bytes"
	"io"
	"strings"
	"testing"

	"github.com/duet-ft/duet/ftlink/tenfold"
	"github.com/duet-ft/duet/hvd/diskimage/pieces"
)

func TestTenfold(t *testing.T) {
	content := bytes.NewReader(make([]byte, sector))
	tenfold.Check(t, "files of a description", 500, func(n int) tenfold.Parse {
		text := []byte("# Disk DescriptorFile\n" + tenfold.Lines(n, "RW 1 FLAT \"disk-f%[1]d.vmdk\" 0\nddb.key = \"%[1]d\"\n"))
		return func() (int, error) {
			d, err := Open(bytes.NewReader(text), func(string) (pieces.File, error) { return content, nil })
			if err != nil {
				return 0, err
			}
			read, err := io.Copy(io.Discard, io.NewSectionReader(d, 0, d.Size()))
			return int(read / sector), err
		}
	})
}

func TestTenfoldLimit(t *testing.T) {
	const line = "RW 1 ZERO\n"
	if _, err := Open(strings.NewReader(line+strings.Repeat("#", maxText)+"\n"+line), nil); err == nil || !strings.Contains(err.Error(), "larger than 8 MiB") {
		t.Errorf("a description that is too long: %v", err)
	}
	if _, err := Open(strings.NewReader(line+strings.Repeat("\x00", maxText)), nil); err != nil {
		t.Errorf("zeros behind a short one: %v", err)
	}
}

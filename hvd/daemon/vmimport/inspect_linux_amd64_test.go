package vmimport

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/diskimage"
	"github.com/duet-ft/duet/hvd/diskimage/formats"
)

// brokenLine is a disk of which only the sample can be read.
type brokenLine struct {
	*bytes.Reader
	broken bool
}

func (b *brokenLine) ReadAt(p []byte, off int64) (int, error) {
	if b.broken && len(p) != diskimage.HeadSize && off != b.Size()-diskimage.EndSize {
		return 0, errors.New("the line broke")
	}
	return b.Reader.ReadAt(p, off)
}

func TestBrokenLineIsNoFaultOfTheGuest(t *testing.T) {
	for _, broken := range []bool{false, true} {
		disk := &brokenLine{Reader: bytes.NewReader(bytes.Repeat([]byte{0xeb, 1}, 1<<19))}
		m, err := formats.OpenAmong(disk, "a.raw", nil)
		if err != nil {
			t.Fatal(err)
		}
		disk.broken = broken
		found, err := NewPlan(m.Machine, current, Options{}, nil).Survey(m)
		if err != nil || (len(Obstacles(found.Findings)) == 0) != broken || strings.Contains(found.Starts, "the line broke") != broken {
			t.Errorf("broken: %t: %+v, %v", broken, found, err)
		}
	}
}

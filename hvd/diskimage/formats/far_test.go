package formats

import (
	"bytes"
	"io"
	"testing"
	"testing/iotest"

	"github.com/duet-ft/duet/hvd/diskimage/imagetest"
)

func TestFar(t *testing.T) {
	var far Far
	trips := 0
	open := func(content []byte) *io.SectionReader {
		f := far.File(int64(len(content)), func(at int64, n int) ([]byte, error) { trips++; return content[at:][:n], nil })
		return io.NewSectionReader(f, 0, f.Size())
	}
	large, small := imagetest.Raw(1, 20<<20), imagetest.Raw(2, 1<<20)[:70001]
	var got bytes.Buffer
	if _, err := io.CopyBuffer(struct{ io.Writer }{&got}, open(large), make([]byte, 4096)); err != nil || !bytes.Equal(got.Bytes(), large) || trips > 16 {
		t.Errorf("%d bytes in %d round trips, %v", got.Len(), trips, err)
	}
	if err := iotest.TestReader(open(small), small); err != nil {
		t.Error(err)
	}
	shrunk := far.File(100, func(int64, int) ([]byte, error) { return nil, nil })
	if _, err := shrunk.ReadAt(make([]byte, 1), 0); err == nil {
		t.Error("a file that has less than it said is read")
	}
}

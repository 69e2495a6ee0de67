package formats

import (
	"bytes"
	"errors"
	"io"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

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

func TestFarFetchesAheadWithinItsMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size, trip = 256 << 20, time.Second
		far, zeros := Far{Ahead: true}, make([]byte, MostFetched)
		var fetched atomic.Int64
		var broken atomic.Bool
		f := far.File(size, func(at int64, n int) ([]byte, error) {
			if at >= size/2 && !broken.Swap(true) { // Nobody waits for this part yet.
				return nil, errors.New("a fault that passes")
			}
			fetched.Add(int64(n))
			time.Sleep(trip)
			return zeros[:n], nil
		})
		begun, p := time.Now(), make([]byte, 1<<20)
		for at := int64(0); at < size; at += int64(len(p)) {
			if _, err := f.ReadAt(p, at); err != nil || far.kept > keptBytes {
				t.Fatalf("byte %d: %d bytes are kept, %v", at, far.kept, err)
			}
			synctest.Wait()
		}
		far.Wait()
		if trips := time.Since(begun) / trip; trips > size/MostFetched/4 || fetched.Load() != size {
			t.Errorf("%d bytes in %d round trips", fetched.Load(), trips)
		}
	})
}

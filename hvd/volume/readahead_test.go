package volume

import (
	"bytes"
	"context"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

// slowFlush is a target whose flushes wait until released is closed.
type slowFlush struct {
	*MemorySession
	released chan struct{}
}

func (s slowFlush) Sync(context.Context) error {
	<-s.released
	return nil
}

type counting struct {
	*bytes.Reader
	read atomic.Int64
}

func (c *counting) ReadAt(p []byte, off int64) (int, error) {
	c.read.Add(int64(len(p)))
	return c.Reader.ReadAt(p, off)
}

func TestImageIsReadAheadDuringAFlush(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 2*flushPart + copyChunk
		target := slowFlush{NewMemory(size/4096, 4096).Session("a"), make(chan struct{})}
		d, err := NewDiskIO(target, Extent{Blocks: size / 4096})
		must(t, err)
		want := make([]byte, size)
		_, _ = rand.NewChaCha8([32]byte{}).Read(want) // it never fails
		image, done := &counting{Reader: bytes.NewReader(want)}, make(chan error)
		go func() {
			_, err := CopyImage(t.Context(), d, image, size, true, nil)
			done <- err
		}()
		synctest.Wait()
		if ahead := (image.read.Load() - flushPart) / copyChunk; ahead != chunksAhead+1 {
			t.Errorf("%d chunks were read during the first flush, want %d", ahead, chunksAhead+1)
		}
		close(target.released)
		must(t, <-done)
		got := make([]byte, size)
		if must(t, d.Read(t.Context(), 0, got)); !bytes.Equal(got, want) {
			t.Error("the disk differs from the image")
		}
	})
}

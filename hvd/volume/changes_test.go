package volume

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/hvd/diskimage"
)

// cachedBlocks is a volume with a write cache, which one of its flushes may lose.
type cachedBlocks struct {
	Blocks
	blockSize int
	latency   time.Duration

	mu                  sync.Mutex
	cache, durable      []byte
	writes, syncs, loss int // loss is the number of the flush that loses the cache
	losses              uint64
	broken              error
}

func newCachedDisk(t *testing.T, size, blockSize int) (*cachedBlocks, *DiskIO) {
	b := &cachedBlocks{blockSize: blockSize, cache: make([]byte, size), durable: make([]byte, size)}
	d, err := NewDiskIO(b, Extent{Blocks: uint64(size / blockSize)})
	must(t, err)
	return b, d
}

func (b *cachedBlocks) Capacity() (uint64, int) {
	return uint64(len(b.cache) / b.blockSize), b.blockSize
}
func (b *cachedBlocks) Losses() uint64 { return b.losses }

func (b *cachedBlocks) Read(_ context.Context, lba uint64, p []byte) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	copy(p, b.cache[int(lba)*b.blockSize:])
	return nil
}

func (b *cachedBlocks) Write(_ context.Context, lba uint64, p []byte) error {
	time.Sleep(b.latency)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.writes++
	copy(b.cache[int(lba)*b.blockSize:], p)
	return b.broken
}

func (b *cachedBlocks) Sync(context.Context) error {
	if b.syncs++; b.syncs == b.loss {
		b.losses++
		copy(b.cache, b.durable)
	}
	copy(b.durable, b.cache)
	return nil
}

func noProgress(_, _ int64) {}

// Changes of any size fill more than a batch, and the volume loses the first batch.
func TestChangesBecomeDurable(t *testing.T) {
	const size = 24 << 20
	for _, blockSize := range []int{512, 4096} {
		b, d := newCachedDisk(t, size, blockSize)
		b.loss = 2
		r, want := rand.New(rand.NewPCG(1, uint64(blockSize))), bytes.Repeat([]byte{0xba}, size)
		var ranges [][2]int
		for at, n := 0, 0; at < size; at += n {
			n = min(size-at, SectorSize*(1+r.IntN(1<<r.IntN(10))))
			ranges = append(ranges, [2]int{at, n})
		}
		image := &diskimage.Layered{Base: bytes.NewReader(bytes.Clone(want)), ChangeBytes: size, Changes: func(put diskimage.Put) error {
			for _, i := range r.Perm(len(ranges))[:len(ranges)*9/10] {
				at, n := ranges[i][0], ranges[i][1]
				data := bytes.Repeat([]byte{byte(r.IntN(5))}, n)
				if copy(want[at:], data); data[0] == 0 && i%2 == 0 {
					data = nil
				}
				must(t, put(int64(at), int64(n), data))
				clear(data)
			}
			return nil
		}}
		var done, total int64
		_, err := CopyLayered(t.Context(), d, 0, image, func(now, of int64) {
			if now < done || now > of {
				t.Errorf("the progress goes from %d to %d of %d", done, now, of)
			}
			done, total = now, of
		})
		if err != nil || !bytes.Equal(b.durable, want) || b.losses != 1 || b.syncs != 4 || done != total {
			t.Errorf("blocks of %d: wrong content, or %d flushes, or %d of %d done: %v", blockSize, b.syncs, done, total, err)
		}
	}
}

func TestChangesAreJoinedAndWrittenConcurrently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const pages = 10 * changesAtOnce
		b, d := newCachedDisk(t, 4<<20, 4096)
		b.latency = time.Millisecond
		image := &diskimage.Layered{Base: bytes.NewReader(nil), Changes: func(put diskimage.Put) error {
			for _, n := range rand.Perm(pages * 16) { // the sectors of every other page
				must(t, put(int64(n/16*32+n%16)*SectorSize, SectorSize, bytes.Repeat([]byte{1}, SectorSize)))
			}
			must(t, put(3<<20, 4096, make([]byte, 4096)))
			return put(3<<20+8192, 4096, nil)
		}}
		begun := time.Now()
		_, err := CopyLayered(t.Context(), d, 0, image, noProgress)
		if took := time.Since(begun); err != nil || b.writes != pages || took != 10*b.latency {
			t.Errorf("%d writes in %v: %v", b.writes, took, err)
		}
	})
}

func TestChangesFailWithTheImageAndTheVolume(t *testing.T) {
	broken := errors.New("broken")
	for _, errs := range [][2]error{{broken, nil}, {nil, broken}} {
		b, d := newCachedDisk(t, 1<<20, 512)
		b.broken = errs[0]
		image := &diskimage.Layered{Base: bytes.NewReader(nil), Changes: func(put diskimage.Put) error {
			return errors.Join(put(0, 512, bytes.Repeat([]byte{1}, 512)), errs[1])
		}}
		if _, err := CopyLayered(t.Context(), d, 0, image, noProgress); !errors.Is(err, broken) {
			t.Errorf("%v: %v", errs, err)
		}
		if _, err := CopyStream(t.Context(), d, image, nil); err == nil {
			t.Error("the base alone is taken for the image")
		}
	}
}

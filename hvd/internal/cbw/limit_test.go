package cbw

import (
	"context"
	"io"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/hvd/backup/stream"
)

// TestEarlyReadsCount has a guest write pages at random while its empty, thin disk is read. The
// limit is a hundredth of the default, so 20 writes a second are those of the reference VM.
func TestEarlyReadsCount(t *testing.T) {
	const size, rate, page = 256 << 20, 1 << 20, 8 << 10
	for _, c := range []struct {
		perSecond   int
		peak, inAll float64 // the most that may be read, over the limit
	}{{0, 1, 1.01}, {5, 1.1, 1.01}, {20, 1.25, 1.1}, {100, 6.25, 2.5}} {
		synctest.Test(t, func(t *testing.T) {
			disk, begun := &sparse{}, time.Now()
			v := whole(t, disk, size, Config{Rate: rate})
			var others sync.WaitGroup
			defer others.Wait()
			defer v.Close()
			others.Go(func() {
				for random := rand.New(rand.NewPCG(1, 1)); c.perSecond > 0 && v.Err() == nil; {
					time.Sleep(time.Second / time.Duration(c.perSecond))
					at := time.Now()
					if v.Preserve(0, random.Uint64N(size/page)*page, page); time.Since(at) > readTime {
						t.Errorf("%d writes a second: one has waited for %v", c.perSecond, time.Since(at))
						return
					}
				}
			})
			others.Go(func() {
				const seconds = 20
				for before := int64(0); v.Err() == nil; before = disk.read.Load() {
					time.Sleep(seconds * time.Second)
					if read := float64(disk.read.Load() - before); read > c.peak*seconds*rate+2*stream.MaxRun {
						t.Errorf("%d writes a second: it reads %.2f of its limit", c.perSecond, read/seconds/rate)
					}
				}
			})
			n, err := drain(t.Context(), v)
			ratio := float64(disk.read.Load()) / time.Since(begun).Seconds() / rate
			if err != io.EOF || n != size || disk.read.Load() != size || ratio < 1 || ratio > c.inAll {
				t.Errorf("%d writes a second: %v after %d bytes, at %.2f of its limit", c.perSecond, err, n, ratio)
			}
		})
	}
}

func TestBurstOfWritesIsPaidForUpToMaxDebt(t *testing.T) {
	const rate = 256 << 10
	for written, want := range map[uint64]time.Duration{3 * rate: 3 * time.Second, 30 * rate: MaxDebt} {
		synctest.Test(t, func(t *testing.T) {
			v, begun := whole(t, &uniform{value: 1}, 64<<20, Config{Rate: rate}), time.Now()
			v.Preserve(0, 32<<20, written)
			r, err := stream.Run{Early: true}, error(nil)
			for r.Early && err == nil {
				r, err = v.Next(t.Context())
			}
			if took := time.Since(begun).Round(time.Second); err != nil || took != want {
				t.Errorf("after %d bytes early, reads in turn go on after %v, want %v: %v", written, took, want, err)
			}
		})
	}
}

// discarded is a thin disk that is one hole.
type discarded struct {
	uniform
	asked atomic.Int64
}

func (*discarded) Thin() bool { return true }

func (d *discarded) Hole(context.Context, uint64) (uint64, bool) {
	d.asked.Add(1)
	return 1 << 50, true
}

func TestLongChangesAreNotReadIfTheyAreHoles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const short, long = 100, 1 << 30
		disk := &discarded{}
		v := empty(t, disk, 4<<30, Config{Rate: 1 << 20})
		v.Header().Since = "1"
		for i := range uint64(short) {
			v.Include(0, (1+i)<<20, stream.Cluster)
		}
		v.Include(0, 2<<30, long)
		n, err := drain(t.Context(), v)
		if err != io.EOF || n != short*stream.Cluster+long || disk.read.Load() != short*stream.Cluster || disk.asked.Load() != 1 {
			t.Errorf("%v after %d bytes, of which %d were read, with %d questions", err, n, disk.read.Load(), disk.asked.Load())
		}
	})
}

// The guest has run fstrim, so all of its free space counts as changed.
func TestTrimmedSpaceIsNotRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rate = 1 << 20
		disk, begun := &sparse{tells: true}, time.Now()
		v := whole(t, disk, 2<<30, Config{Rate: rate})
		v.Header().Since = "1-1"
		_, err := drain(t.Context(), v)
		if read := disk.read.Load(); err != io.EOF || read != 2<<20 || time.Since(begun) < time.Second-burst {
			t.Errorf("for 2 MiB of data it reads %d KiB in %v, at a limit of 1 MiB/s: %v", read>>10, time.Since(begun), err)
		}
	})
}

func TestTrimmedSpaceBetweenFilesIsNotRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := &discarded{}
		v := empty(t, disk, 1<<30, Config{})
		v.Header().Since = "1-1"
		for i := range uint64(100) {
			v.Include(0, i*4<<20, 2<<20)
		}
		if n, err := drain(t.Context(), v); err != io.EOF || n != 200<<20 || disk.read.Load() > 0 {
			t.Errorf("%v after %d bytes, of which %d were read", err, n, disk.read.Load())
		}
	})
}

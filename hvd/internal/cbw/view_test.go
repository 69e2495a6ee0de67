package cbw

import (
	"context"
	"errors"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/hvd/backup/stream"
)

// hvd/vdisk tests that a view is the disks at its moment. These tests are about its bounds.

const readTime = time.Millisecond

// uniform is a disk of one byte value.
type uniform struct {
	value byte
	err   error
	read  atomic.Int64
}

func (d *uniform) Read(_ context.Context, _ uint64, p []byte) error {
	time.Sleep(readTime)
	clear(p)
	for at := 0; at < len(p); at += stream.Cluster {
		p[at] = d.value
	}
	d.read.Add(int64(len(p)))
	return d.err
}

func whole(t *testing.T, d Disk, size uint64, cfg Config) *View {
	t.Helper()
	v := empty(t, d, size, cfg)
	v.IncludeAll()
	return v
}

func empty(t *testing.T, d Disk, size uint64, cfg Config) *View {
	t.Helper()
	cfg.Disks = []Disk{d}
	cfg.Header = stream.Header{
		VM: "db", UUID: "0c5b0b9e-8f1d-4c44-a0b3-0c1d2e3f4a5b", Consistency: stream.Crash, Disks: []stream.Disk{{Name: "root", Size: size}},
	}
	v, err := New(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { time.Sleep(readTime) }) // for reads under way
	return v
}

func drain(ctx context.Context, v *View) (bytes int, err error) {
	for err == nil {
		var r stream.Run
		r, err = v.Next(ctx)
		bytes += r.Length
	}
	return bytes, err
}

// hvd/internal/spool tests that the guest never waits for a destination.
func TestGuestWaitsForADeadConsumerOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, begun := &uniform{value: 1}, time.Now()
		v := whole(t, disk, 1<<30, Config{})
		for offset := uint64(0); offset < 3*MaxSaved; offset += 1 << 20 {
			v.Preserve(0, offset, 1<<20)
		}
		if _, err := v.Next(t.Context()); !errors.Is(err, ErrOverrun) || time.Since(begun).Round(time.Second) != MaxWait {
			t.Errorf("the view ends with %v after %v", err, time.Since(begun))
		}
		if time.Sleep(readTime); disk.read.Load() > MaxSaved+stream.MaxRun {
			t.Errorf("%d bytes were saved", disk.read.Load())
		}
	})
}

// sparse is a thin disk with data in the first MiB of each GiB.
type sparse struct {
	uniform
	tells bool // of its holes
}

func (*sparse) Thin() bool { return true }

func (d *sparse) Hole(_ context.Context, offset uint64) (uint64, bool) {
	switch at := offset % (1 << 30); {
	case !d.tells:
		return 1 << 50, false
	case at < 1<<20:
		return 1<<20 - at, false
	default:
		return 1<<30 - at, true
	}
}

func (d *sparse) Read(ctx context.Context, sector uint64, p []byte) error {
	if err := d.uniform.Read(ctx, sector, p); sector*512%(1<<30) < 1<<20 {
		p[0] = 1
		return err
	}
	return nil
}

func TestOnlyReportedHolesTakeNoTime(t *testing.T) {
	for tells, size := range map[bool]uint64{true: 16<<30 + 4096, false: 256 << 20} {
		synctest.Test(t, func(t *testing.T) {
			disk, begun := &sparse{tells: tells}, time.Now()
			v, next, data := whole(t, disk, size, Config{Rate: 10 << 20}), uint64(0), uint64(0)
			v.Preserve(0, size/2+5<<20, 512)
			for got := uint64(0); got < size; {
				r, err := v.Next(t.Context())
				if err != nil || r.Offset < next {
					t.Fatalf("a run at %d after %d: %v", r.Offset, next, err)
				}
				if got += uint64(r.Length); !r.Early {
					next = r.Offset + uint64(r.Length)
				}
				if r.Data != nil {
					data++
				}
			}
			due := time.Duration(disk.read.Load()) * time.Second / (10 << 20)
			if _, err := v.Next(t.Context()); err != io.EOF || data != size>>30+1 || (time.Since(begun)-due).Abs() > time.Second/2 || tells && disk.read.Load() > int64(size/50) {
				t.Errorf("%v after %v, with %d runs of data, and %d bytes read", err, time.Since(begun), data, disk.read.Load())
			}
		})
	}
}

func TestZerosTakeNoRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := whole(t, &uniform{}, 2*MaxSaved+4096, Config{})
		for offset := uint64(0); offset < 2*MaxSaved; offset += 1 << 20 {
			v.Preserve(0, offset, 1<<20)
		}
		if n, err := drain(t.Context(), v); err != io.EOF || n != 2*MaxSaved+4096 {
			t.Errorf("%d bytes, then %v", n, err)
		}
	})
}

func TestRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v, begun := whole(t, &uniform{value: 1}, 41<<20, Config{Rate: 4 << 20}), time.Now()
		if _, err := v.Next(t.Context()); err != nil {
			t.Fatal(err)
		}
		go v.Preserve(0, 40<<20, 512)
		if r, err := v.Next(t.Context()); err != nil || !r.Early || time.Since(begun) > 2*readTime {
			t.Errorf("after %v comes a run at %d, and not the early one: %v", time.Since(begun), r.Offset, err)
		}
		if _, err := drain(t.Context(), v); err != io.EOF || time.Since(begun).Round(time.Second) != 10*time.Second {
			t.Errorf("%v after %v, want the end after 10 s", err, time.Since(begun))
		}
	})
}

func TestFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broken := errors.New("broken")
		v := whole(t, &uniform{err: broken}, 4<<20, Config{})
		v.Preserve(0, 0, 512) // and the write goes on
		if n, err := drain(t.Context(), v); !errors.Is(err, broken) || n > 0 {
			t.Errorf("an unreadable disk: %d bytes, then %v", n, err)
		}
		v = whole(t, &uniform{}, 4<<20, Config{Confirm: func(context.Context) error { return broken }})
		if _, err := drain(t.Context(), v); !errors.Is(err, broken) {
			t.Errorf("a view that isn't confirmed ends with %v", err)
		}
	})
}

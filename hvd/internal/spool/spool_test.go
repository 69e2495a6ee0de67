package spool

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/duet-ft/duet/hvd/internal/backuptest"
	"github.com/duet-ft/duet/hvd/internal/cbw"
	"github.com/duet-ft/duet/image/tier"
)

// volumeRate is that of a NAS with hard disks, in bytes a second.
const volumeRate = 400e6

// rate is the backup's limit.
const rate = 100 << 20

// disk has its number and its version at the start of each cluster.
type disk struct {
	mu       sync.Mutex
	versions map[uint64]uint64
	read     *atomic.Int64
}

func (d *disk) Read(_ context.Context, sector uint64, p []byte) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.read.Add(int64(len(p)))
	for at, n := 0, sector*512/stream.Cluster; at < len(p); at, n = at+stream.Cluster, n+1 {
		binary.BigEndian.PutUint64(p[at:], n+1)
		binary.BigEndian.PutUint64(p[at+8:], d.versions[n])
	}
	return nil
}

// room keeps what isn't zeros, since the clusters have little else.
type room struct {
	mu     sync.Mutex
	most   int // blocks
	size   int
	blocks map[int]map[int][]byte
	closed bool
	read   atomic.Int64 // bytes of the whole volume
}

func (r *room) Grow(context.Context) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.size == r.most {
		return 0, ErrNoRoom
	}
	r.size = min(r.most, max(4, 2*r.size))
	return r.size, nil
}

func (r *room) Write(_ context.Context, block int, p []byte) error {
	time.Sleep(time.Duration(float64(len(p)) / volumeRate * 1e9))
	parts := map[int][]byte{}
	for at := 0; at < len(p); at += 4096 {
		if part := p[at : at+4096]; string(part) != string(zeros[:]) {
			parts[at] = append([]byte(nil), part...)
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.blocks[block] = parts; block >= r.size {
		return errors.New("outside")
	}
	return nil
}

var zeros [4096]byte

func (r *room) Read(_ context.Context, block int, p []byte) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.read.Add(int64(len(p)))
	clear(p)
	for at, part := range r.blocks[block] {
		copy(p[at:], part)
	}
	return nil
}

func (r *room) Close() { r.closed = true }

// load is a guest's writes of 8 KiB, anywhere in the last bytes of its disk, and the line of its backup.
type load struct {
	size, within uint64
	perSecond    int
	mbits        int
	stall        time.Duration // of the destination, once
	room         *room
	toVolume     bool
	stalled      func()
	taking       func() // before each run after that
}

func (l load) String() string {
	return fmt.Sprintf("%d Mbit/s, a stall of %v, %d writes/s in %d MiB", l.mbits, l.stall, l.perSecond, l.within>>20)
}

// backUp reads a view to its end in virtual time, and checks that it is the disk at its moment. It
// returns the longest wait of a write.
func (l load) backUp(t *testing.T) (longest time.Duration, err error) {
	synctest.Test(t, func(t *testing.T) {
		d := &disk{versions: map[uint64]uint64{}, read: &l.room.read}
		v, _ := cbw.New(t.Context(), cbw.Config{Header: backuptest.New(1, l.size).Header, Disks: []cbw.Disk{d}, Rate: rate})
		v.IncludeAll()
		l.room.blocks = map[int]map[int][]byte{}
		ctx := t.Context()
		if l.toVolume {
			ctx = ToVolume(ctx)
		}
		s := New(ctx, v, rate, l.room, func(_ context.Context, on bool) { v.Pause(on) })
		var guest sync.WaitGroup
		var ended atomic.Bool
		guest.Go(func() {
			for random := rand.New(rand.NewPCG(1, 1)); l.perSecond > 0 && v.Err() == nil && !ended.Load(); {
				time.Sleep(time.Second / time.Duration(l.perSecond))
				at, begun := l.size-l.within+random.Uint64N(l.within/8192)*8192, time.Now()
				v.Preserve(0, at, 8192)
				longest = max(longest, time.Since(begun))
				d.mu.Lock()
				d.versions[at/stream.Cluster]++
				d.mu.Unlock()
			}
		})
		defer func() {
			ended.Store(true)
			s.Close()
			guest.Wait()
		}()
		seen, next := make([]bool, l.size/stream.Cluster), uint64(0)
		for got := uint64(0); ; {
			var r stream.Run
			if r, err = s.Next(t.Context()); err != nil {
				if err == io.EOF && got == l.size {
					err = nil
				}
				return
			}
			if r.Offset < next {
				t.Fatalf("%v: a run at %d is late", l, r.Offset)
			} else if !r.Early {
				next = r.Offset + uint64(r.Length)
			}
			for at := 0; at < r.Length; at += stream.Cluster {
				n := (r.Offset + uint64(at)) / stream.Cluster
				if seen[n] || binary.BigEndian.Uint64(r.Data[at:]) != n+1 || binary.BigEndian.Uint64(r.Data[at+8:]) != 0 {
					t.Fatalf("%v: cluster %d comes twice, or isn't as it was", l, n)
				}
				seen[n] = true
			}
			if time.Sleep(time.Duration(r.Length*8/l.mbits) * time.Microsecond); got == 0 {
				if time.Sleep(l.stall); l.stalled != nil {
					l.stalled()
				}
			} else if l.taking != nil {
				l.taking()
			}
			got += uint64(r.Length)
		}
	})
	return longest, err
}

// busyDatabase wants each backup to finish, and no write to wait for more than a few of the volume's.
func busyDatabase(t *testing.T, size uint64, rates []int) {
	for _, mbits := range []int{100, 1000} {
		for _, stall := range []time.Duration{0, 10 * time.Minute} {
			for i, perSecond := range append(rates, 500) {
				l := load{size: size, within: size, perSecond: perSecond, mbits: mbits, stall: stall, room: &room{most: int(size/BlockSize) * 11 / 10}}
				if i == len(rates) {
					l.within /= 8
				}
				if size < 1<<30 && stall > 0 { // by then it has overwritten all
					l.stall = 5 * time.Second
				}
				longest, err := l.backUp(t)
				if t.Logf("%v: %d MiB of room, a write waits for %v at most", l, len(l.room.blocks)*BlockSize>>20, longest); err != nil || longest > 50*time.Millisecond || !l.room.closed {
					t.Errorf("%v: %v", l, err)
				}
			}
		}
	}
}

func TestBusyDatabase(t *testing.T) {
	rates := []int{100, 200, 500, 2000, 5000}
	if testing.Short() { // the race detector is slow, and make pure runs them all
		rates = []int{2000}
	}
	busyDatabase(t, 128<<20, rates)
}

func TestBusyDatabaseAtSize(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 1, Minutes: 1})
	busyDatabase(t, 2<<30, []int{100, 200, 500, 2000, 5000})
}

// TestReadingBackCounts has a fast destination catch up after a stall.
func TestReadingBackCounts(t *testing.T) {
	l := load{size: 512 << 20, within: 512 << 20, perSecond: 400, mbits: 10_000, stall: 10 * time.Second, room: &room{most: 200}}
	var resumed time.Time
	var before int64
	var ahead float64
	l.stalled = func() { resumed, before = time.Now(), l.room.read.Load() }
	l.taking = func() { ahead = max(ahead, float64(l.room.read.Load()-before)-rate*time.Since(resumed).Seconds()) }
	// The spool and then the view each catch up on a tenth of a second.
	if _, err := l.backUp(t); err != nil || len(l.room.blocks) < 30 || ahead > 0.2*rate+3*BlockSize {
		t.Errorf("%v; with %d blocks on the volume, reads get %.0f MiB ahead of the rate", err, len(l.room.blocks), ahead/(1<<20))
	}
}

// TestRateTakesNoRoom has early reads alone exceed the rate when the destination is back.
func TestRateTakesNoRoom(t *testing.T) {
	l := load{size: 512 << 20, within: 512 << 20, perSecond: 4000, mbits: 10_000, stall: time.Second / 4, room: &room{most: 200}}
	var before int
	l.stalled = func() {
		l.room.mu.Lock()
		defer l.room.mu.Unlock()
		before = len(l.room.blocks)
	}
	if _, err := l.backUp(t); err != nil || before == 0 || len(l.room.blocks) > before+2 {
		t.Errorf("%v; %d blocks on the volume have become %d", err, before, len(l.room.blocks))
	}
}

func TestIdleGuestNeedsNoRoom(t *testing.T) {
	l := load{size: 128 << 20, mbits: 100, stall: time.Hour, room: &room{most: 100}}
	if _, err := l.backUp(t); err != nil || l.room.size > 0 {
		t.Errorf("%v, with %d blocks", err, l.room.size)
	}
}

func TestNoRoom(t *testing.T) {
	l := load{size: 256 << 20, within: 256 << 20, perSecond: 2000, mbits: 100, stall: time.Minute, room: &room{most: 2}}
	if longest, err := l.backUp(t); !errors.Is(err, ErrNoRoom) || !strings.Contains(err.Error(), "needs up to 256 MiB") || longest > 50*time.Millisecond {
		t.Errorf("%v, and a write has waited for %v", err, longest)
	}
}

// A snapshot by the other host needs no room, and doesn't hold the guest for long if that host dies.
func TestCopyToTheVolumeNeedsNoRoom(t *testing.T) {
	for _, stall := range []time.Duration{time.Second, time.Minute} {
		l := load{size: 128 << 20, within: 128 << 20, perSecond: 5000, mbits: 400, stall: stall, room: &room{}, toVolume: true}
		if longest, err := l.backUp(t); (err == nil) != (stall < patience) || longest > patience {
			t.Errorf("%v: %v, and a write has waited for %v", l, err, longest)
		}
	}
}

func TestTargetLosesABlock(t *testing.T) {
	l := load{size: 64 << 20, within: 64 << 20, perSecond: 2000, mbits: 1000, stall: 5 * time.Second, room: &room{most: 100}}
	l.stalled = func() {
		l.room.mu.Lock()
		defer l.room.mu.Unlock()
		l.room.blocks[1] = l.room.blocks[0]
	}
	if _, err := l.backUp(t); err == nil || !strings.Contains(err.Error(), "has lost it") {
		t.Error(err)
	}
}

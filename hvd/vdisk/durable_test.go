package vdisk

import (
	"bytes"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/virtio/blk"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/hvd/writecache"
)

// troubled is a desk whose volume fails as fail says, and takes a second for a sync.
func troubled(t *testing.T, fail func(write bool, lba uint64) error) *desk {
	t.Helper()
	d := newDesk(t, volume.NewMemory(1<<10, volume.SectorSize))
	s := d.memory.Session("a")
	disk, err := volume.NewDiskIO(&sick{s, fail, time.Second}, volume.Extent{Blocks: 1 << 10})
	if err := errors.Join(err, s.Join(t.Context())); err != nil {
		t.Fatal(err)
	}
	d.Disks[0] = disk
	return d
}

// failsFor has writes fail for a time from now on.
func failsFor(d time.Duration, err error) func(bool, uint64) error {
	until := time.Now().Add(d)
	return func(write bool, _ uint64) error {
		if write && time.Now().Before(until) {
			return err
		}
		return nil
	}
}

var errFull = says(7, 0x27, 7)

// waitsFor has the guest make a request and wait for its end.
func (d *desk) waitsFor(t *testing.T, r blk.Request) {
	t.Helper()
	done := make(chan event.Entry, 1)
	d.Begin(t.Context(), board.Effect{Kind: board.DiskRequest, Request: r}, func(e event.Entry) { done <- e })
	if e := <-done; e.Status != blk.StatusOK {
		t.Errorf("a %v has failed", r.Op)
	}
}

// survives checks what sector 8 holds after the volume has lost its power.
func (d *desk) survives(t *testing.T, want byte) {
	t.Helper()
	d.memory.Crash(nil)
	sector := make([]byte, volume.SectorSize)
	if err := d.Disks[0].Read(t.Context(), 8, sector); err != nil || sector[0] != want {
		t.Errorf("the volume has %d, want %d (%v)", sector[0], want, err)
	}
}

// TestStalledForAnHour has a database commit until its flushes wait. No client is told meanwhile, and afterwards all goes on by itself.
func TestStalledForAnHour(t *testing.T) {
	for name, err := range map[string]error{"away": errors.New("no path"), "full": errFull, "bad block": says(3, 0x0c, 0)} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d, begun := troubled(t, failsFor(time.Hour, err)), time.Now()
				var woken atomic.Bool
				d.Look = func() { woken.Store(true) }
				d.Live(t.Context(), false)
				var commits, answered byte
				for d.Answers(blk.All) == blk.All && commits <= writecache.MaxEpochs {
					commits++
					d.told(blk.OpWrite, 8, commits, true)
					d.told(blk.OpFlush, 0, 0, true)
					d.Say(func() {
						if answered++; time.Since(begun) < time.Hour {
							t.Errorf("a client is told after %v", time.Since(begun))
						}
					})
				}
				d.waitsFor(t, blk.Request{Op: blk.OpFlush})
				d.survives(t, commits)
				if commits != writecache.MaxEpochs || answered != commits || !woken.Load() || d.Answers(blk.Changes) != blk.All {
					t.Errorf("%d commits, %d answered; the engine was woken: %t", commits, answered, woken.Load())
				}
			})
		})
	}
}

// TestFlushWhenOldHostComes: a flush waits for what the guest was told is written, also if the disks are about to answer in the old way.
func TestFlushWhenOldHostComes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := troubled(t, failsFor(time.Minute, errFull))
		d.Live(t.Context(), false)
		d.told(blk.OpWrite, 8, 7, true)
		d.Plain(true)
		d.waitsFor(t, blk.Request{Op: blk.OpFlush})
		d.survives(t, 7)
	})
}

// TestDirectWriteSurvives has the target lose its power behind a write that goes past the cache.
func TestDirectWriteSurvives(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := troubled(t, failsFor(0, nil))
		var logins atomic.Uint64
		d.Logins = logins.Load
		d.Live(t.Context(), false)
		d.Plain(true)
		time.AfterFunc(time.Second/2, func() {
			d.memory.Crash(nil)
			logins.Add(1)
		})
		d.waitsFor(t, blk.Request{Op: blk.OpWrite, Sector: 8, Len: volume.SectorSize, Data: bytes.Repeat([]byte{7}, volume.SectorSize)})
		d.waitsFor(t, blk.Request{Op: blk.OpFlush})
		d.survives(t, 7)
	})
}

// TestTakesOverOpenEpoch: the primary's guest waited for a flush, so the volume has an epoch that is still open here. This copy writes it
// again, and the epoch ends meanwhile.
func TestTakesOverOpenEpoch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := troubled(t, failsFor(time.Second, errFull))
		d.told(blk.OpWrite, 8, 7, false)
		d.Trim(1)
		d.Live(t.Context(), false)
		d.waitsFor(t, blk.Request{Op: blk.OpFlush})
		d.Wait()
		d.survives(t, 7)
	})
}

// TestTakesOverBadPages has a copy go live that can't read three of the pages that it holds. They cost the time of one, and are written anew.
func TestTakesOverBadPages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var written atomic.Bool
		d := troubled(t, func(write bool, _ uint64) error {
			if write || written.Load() {
				written.Store(true)
				return nil
			}
			return says(3, 0x11, 0)
		})
		for _, sector := range []uint64{8, 80, 800} {
			d.told(blk.OpWrite, sector, 7, false)
			d.told(blk.OpFlush, 0, 0, false)
		}
		begun := time.Now()
		d.Live(t.Context(), false)
		d.Drain(t.Context())
		d.survives(t, 7)
		if took, told := time.Since(begun), strings.Join(d.events, "\n"); took > 3*MediumTries*Retry || strings.Contains(told, "the guest was told") {
			t.Errorf("after %v, people were told:\n%s", took, told)
		}
	})
}

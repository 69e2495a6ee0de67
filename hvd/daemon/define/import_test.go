package define

import (
	"bytes"
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/hvd/volume"
)

// forgetful is a session with a target that may lose what it hasn't synced.
type forgetful struct {
	*volume.MemorySession
	memory  *volume.Memory
	arbiter uint64      // this block has its place on a thin pool already
	full    atomic.Bool // the next flush fails, and drops what it should have written
}

func (f *forgetful) Sync(ctx context.Context) error {
	if f.full.Swap(false) {
		f.memory.Crash(func(lba uint64) bool { return lba == f.arbiter })
		return errors.New("the pool is full")
	}
	return f.MemorySession.Sync(ctx)
}

// TestImportSurvivesLostCache imports an image as the daemon does,
// with trouble at the target behind its first half.
func TestImportSurvivesLostCache(t *testing.T) {
	for name, trouble := range map[string]func(*forgetful){
		"none":                         func(*forgetful) {},
		"the target restarts":          func(f *forgetful) { f.memory.Crash(nil) },
		"the flush of a renewal fails": func(f *forgetful) { f.full.Store(true); time.Sleep(RenewEvery + time.Second) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				check := func(err error) {
					t.Helper()
					if err != nil {
						t.Fatal(err)
					}
				}
				ctx, image := t.Context(), bytes.Repeat([]byte{7}, 8<<20)
				m, _, s := formatted(t)
				f := &forgetful{MemorySession: s, memory: m}
				v, err := volume.Open(ctx, f)
				check(err)
				def := definition("db")
				def.Disks = []volume.DiskDef{{Name: "root", SizeBytes: uint64(len(image))}}
				def, err = Create(ctx, v, def)
				check(err)
				h, err := Take(ctx, v, "a", def)
				check(err)
				f.arbiter = h.x.LBA
				held, err := h.Guard(ctx, v)
				check(err)
				halfway := func(done, total int64) {
					if done == total/2 {
						trouble(f)
					}
				}
				told := h.Keep(ctx, func(ctx context.Context) error {
					return held.Fill(ctx, def, "root", volume.DiskPartial, func(ctx context.Context, to *volume.DiskIO) error {
						if _, err := volume.CopyStream(ctx, to, bytes.NewReader(image), halfway); err != nil {
							return err
						}
						return h.Renew(ctx)
					})
				})
				d, err := v.OpenDisk(ctx, "db", "root")
				check(errors.Join(told, err))
				got := make([]byte, len(image))
				check(d.Read(ctx, 0, got))
				if lacks := len(image) - bytes.Count(got, image[:1]); lacks > 0 {
					t.Errorf("the disk is ready, and lacks %d of %d KiB", lacks>>10, len(image)>>10)
				}
			})
		})
	}
}

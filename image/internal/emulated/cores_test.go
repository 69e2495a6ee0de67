package emulated

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/image/child"
)

// TestCoresAreShared has takers with different affinities. Each opens the files anew, so flock
// treats it as it treats another process.
func TestCoresAreShared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		const none = -1
		take := func(want int, cpus ...int) *os.File {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			core, lock, err := lockCore(ctx, dir, cpus)
			if errors.Is(err, context.DeadlineExceeded) {
				core, err = none, nil
			}
			if err != nil || core != want {
				t.Fatalf("of the processors %v: core %d, %v; want %d", cpus, core, err, want)
			}
			t.Cleanup(func() { lock.Close() })
			return lock
		}
		take(0, 4)
		six := take(1, 4, 6)
		take(none, 6)
		take(none, 4, 6, 7) // a third host doesn't start
		take(0, 7)
		time.AfterFunc(time.Second/2, func() { six.Close() })
		take(1, 4, 6) // it waits
	})
}

// TestTakeCore takes the core of a thread that is confined to the last processor.
func TestTakeCore(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("DUET_CACHE", dir)
	cpus, err := child.Processors()
	if err != nil {
		t.Fatal(err)
	}
	last := len(cpus) - 1
	free := func() bool {
		once, cancel := context.WithCancel(t.Context())
		cancel()
		_, lock, err := lockCore(once, filepath.Join(dir, "cores"), cpus[last:])
		return err == nil && lock.Close() == nil
	}
	t.Run("confined", func(t *testing.T) {
		runtime.LockOSThread() // never unlocked, so the thread's affinity ends with this goroutine
		if err := child.Pin(last); err != nil {
			t.Fatal(err)
		}
		if core := TakeCore(t); core != 0 || free() {
			t.Errorf("got core %d, want 0 with the lock of processor %d", core, cpus[last])
		}
	})
	if !free() {
		t.Error("the core is still taken after its test")
	}
}

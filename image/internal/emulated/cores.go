package emulated

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/image/cache"
	"github.com/duet-ft/duet/image/child"
)

const (
	// maxHosts is how many cores a process shares out, since each host needs gigabytes of memory.
	maxHosts = 2
	// retryEvery is the pause between two attempts to take a core.
	retryEvery = 100 * time.Millisecond
)

// TakeCore waits for a core that no other test has taken, in any of the user's processes, and holds
// it until the test ends. A host on half a core would run into its time limits. The result counts
// among the processors that this process may use, as [child.Pin] does.
//
// A parallel test calls it after t.Parallel: else it could hold the only core while it is paused.
func TakeCore(t *testing.T) int {
	t.Helper()
	dir, err := cache.Dir() // not TMPDIR, which differs between runs of image/gotest
	if err != nil {
		t.Fatal(err)
	}
	cpus, err := child.Processors()
	if err != nil {
		t.Fatal(err)
	}
	core, lock, err := lockCore(t.Context(), filepath.Join(dir, "cores"), cpus)
	if err != nil {
		t.Fatalf("taking a core: %v", err)
	}
	t.Cleanup(func() { lock.Close() })
	return core
}

// lockCore waits for the lock of one of cpus, and returns its index. The locks are named by the
// processors' numbers, on which processes with different affinities agree. A lock ends when its
// file is closed, or with the process.
func lockCore(ctx context.Context, dir string, cpus []int) (core int, lock *os.File, _ error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return 0, nil, err
	}
	// The files stay open between attempts, because go test logs each open for its cache.
	var files []*os.File
	defer func() {
		for _, f := range files {
			if f != lock {
				f.Close()
			}
		}
	}()
	for _, cpu := range cpus[:min(len(cpus), maxHosts)] {
		f, err := os.OpenFile(filepath.Join(dir, fmt.Sprintf("cpu%d.lock", cpu)), os.O_CREATE|os.O_RDWR, 0o600)
		if err != nil {
			return 0, nil, err
		}
		files = append(files, f)
	}
	for {
		for i, f := range files {
			err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
			if err == nil {
				return i, f, nil
			}
			if !errors.Is(err, unix.EWOULDBLOCK) {
				return 0, nil, fmt.Errorf("lock %s: %w", f.Name(), err)
			}
		}
		select {
		case <-time.After(retryEvery):
		case <-ctx.Done():
			return 0, nil, context.Cause(ctx)
		}
	}
}

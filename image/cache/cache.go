// Package cache keeps what takes minutes to build: one build at a time, and the newest few results. It also makes
// directories for single runs, which don't outlive them.
//
// image/disk, image/guest, image/compile, image/lab and image/demo use it. It imports nothing of ours.
package cache

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// keep is how many results of a kind stay.
	keep = 3
	// lockEvery is the pause between two attempts to take a lock.
	lockEvery = 200 * time.Millisecond
	// attempts is how often a directory is made that others remove at once.
	attempts = 100
)

// Dir is the cache that belongs to no checkout: $DUET_CACHE, or duet in the user's cache directory.
func Dir() (string, error) {
	if dir := os.Getenv("DUET_CACHE"); dir != "" {
		return dir, nil
	}
	dir, err := os.UserCacheDir()
	if err != nil {
		return "", errors.New("neither DUET_CACHE nor HOME is set: no place for images")
	}
	return filepath.Join(dir, "duet"), nil
}

// Lock takes the lock that is the file at path. It waits for whoever holds that, and calls busy before.
func Lock(ctx context.Context, path string, busy func()) (unlock func(), err error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	err = flock(f)
	if errors.Is(err, unix.EWOULDBLOCK) {
		busy()
	}
	for errors.Is(err, unix.EWOULDBLOCK) {
		select {
		case <-time.After(lockEvery):
			err = flock(f)
		case <-ctx.Done():
			err = context.Cause(ctx)
		}
	}
	if err != nil {
		f.Close()
		return nil, fmt.Errorf("lock %s: %w", path, err)
	}
	return func() { f.Close() }, nil
}

// flock takes a lock that ends when f is closed, or with this process.
func flock(f *os.File) error { return unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) }

// Scratch makes a directory whose name begins with prefix, for the files of one run; done removes it. Those of runs that
// were killed before they could do that go now. remove is [os.RemoveAll], or more where files belong to others.
func Scratch(parent, prefix string, remove func(path string) error) (dir string, done func(), err error) {
	if err := os.MkdirAll(parent, 0o755); err != nil {
		return "", nil, err
	}
	if err := Sweep(parent, prefix, remove); err != nil {
		return "", nil, err
	}
	dir, lock, err := lockedDir(parent, prefix)
	if err != nil {
		return "", nil, err
	}
	return dir, func() {
		_ = remove(dir) // what stays goes with the next run
		_ = lock.Close()
	}, nil
}

// Sweep removes the directories of Scratch whose runs were killed.
func Sweep(parent, prefix string, remove func(path string) error) error {
	old, err := filepath.Glob(filepath.Join(parent, prefix+"*"))
	for _, dir := range old {
		if lock, err := LockDir(dir); err == nil { // else it is in use, or somebody else's
			_ = remove(dir) // what can't be removed harms nobody
			_ = lock.Close()
		}
	}
	return err
}

// lockedDir makes a directory and holds it. Another run may take the new directory for a dead one's before it is held: then
// this makes one more.
func lockedDir(parent, prefix string) (dir string, lock *os.File, err error) {
	for range attempts {
		if dir, err = os.MkdirTemp(parent, prefix); err != nil {
			return "", nil, err
		}
		if lock, err = LockDir(dir); err != nil {
			continue
		}
		if _, err = os.Stat(dir); err == nil {
			return dir, lock, nil
		}
		lock.Close()
	}
	return "", nil, err
}

// LockDir holds a directory until the file is closed, or the process ends.
func LockDir(dir string) (*os.File, error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	if err := flock(f); err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

// Prune removes the oldest of the files and directories that match pattern, but never the one called current.
func Prune(pattern, current string) error {
	list, err := filepath.Glob(pattern)
	if err != nil {
		return err
	}
	age := map[string]time.Time{}
	for _, p := range list {
		if info, err := os.Stat(p); err == nil {
			age[p] = info.ModTime()
		}
	}
	slices.SortFunc(list, func(a, b string) int { return age[b].Compare(age[a]) })
	for _, p := range list[min(keep, len(list)):] {
		if p != current {
			err = errors.Join(err, os.RemoveAll(p))
		}
	}
	return err
}

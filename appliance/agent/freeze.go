package main

import (
	"errors"
	"sync"
	"time"
)

// freezer is one connection's freeze. The file systems are thawed when the host says so, when the
// connection ends, as it does at a failover, or when the time is over: whichever comes first.
type freezer struct {
	sys System

	mu     sync.Mutex
	timer  *time.Timer // nil: no freeze is under way
	frozen []string    // mount points, in the order in which they were frozen
}

// freezing is held during a freeze, so that two connections never freeze at once.
var freezing sync.Mutex

// freeze returns how many file systems it has frozen. After an error none is.
func (f *freezer) freeze(limit time.Duration) (int, error) {
	mounts, err := f.sys.Mounts()
	if err != nil {
		return 0, err
	}
	if !freezing.TryLock() {
		return 0, errors.New("the file systems are frozen already")
	}
	f.sys.Remember(mounts)
	f.mu.Lock()
	f.timer = time.AfterFunc(limit, func() { f.thaw() })
	f.mu.Unlock()
	n := 0
	// The last mount first: a loop device writes to the file system that holds its file.
	for i := len(mounts) - 1; i >= 0; i-- {
		frozen, err := f.sys.Freeze(mounts[i]) // without the lock, as it may block until the timer thaws
		if err == nil && frozen {
			n, err = n+1, f.add(mounts[i])
		}
		if err != nil {
			f.thaw()
			return 0, err
		}
	}
	return n, nil
}

// add notes a frozen file system, or thaws it if the time is over.
func (f *freezer) add(mount string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.timer == nil {
		f.sys.Thaw(mount)
		return errors.New("freezing the file systems took too long")
	}
	f.frozen = append(f.frozen, mount)
	return nil
}

// thaw returns how many file systems were still frozen. It leaves alone what others have frozen.
func (f *freezer) thaw() (thawed int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.timer == nil {
		return 0
	}
	f.timer.Stop()
	for i := len(f.frozen) - 1; i >= 0; i-- {
		if f.sys.Thaw(f.frozen[i]) {
			thawed++
		}
	}
	f.timer, f.frozen = nil, nil
	f.sys.Remember(nil)
	freezing.Unlock()
	return thawed
}

// thawRemembered thaws what a process has left frozen that ends, or was killed.
func thawRemembered(sys System) {
	for _, mount := range sys.Remembered() {
		sys.Thaw(mount)
	}
	sys.Remember(nil)
}

package main

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/duet-ft/duet/image/cache"
	"github.com/duet-ft/duet/image/guest"
	"golang.org/x/sys/unix"
)

// room is the directory for the temporary files of one run.
type room struct {
	dir  string
	lock *os.File
}

// mark is the variable by which all processes of a run are found: it has the name of the room.
const mark = "DUET_TEST_ROOM="

// newRoom makes a room. Go's test cache compares TMPDIR, so a checkout gets the same name each time,
// unless another run has it. The name is short: the paths of sockets below it end at 108 bytes.
func newRoom() (r room, err error) {
	here, err := os.Getwd()
	if err != nil {
		return r, err
	}
	for n := range 100 {
		name := crc32.ChecksumIEEE(fmt.Append(nil, here, os.Getuid(), n)) >> 12
		r.dir = filepath.Join(os.TempDir(), fmt.Sprintf("t%05x", name))
		if r.lock, err = cache.LockDir(r.dir); err == nil { // a killed run has left it
			_ = r.leave() // if it stays, the next name is tried
		}
		if err = os.Mkdir(r.dir, 0o755); err == nil {
			if r.lock, err = cache.LockDir(r.dir); err == nil {
				break
			}
		}
	}
	return r, err
}

// env is an environment for the run.
func (r room) env(of []string) []string { return append(of, "TMPDIR="+r.dir, mark+r.dir) }

// processes are those of the run that are still there.
func (r room) processes() (pids []int) {
	list, _ := filepath.Glob("/proc/[0-9]*/environ") // the pattern is a good one
	for _, path := range list {
		b, err := os.ReadFile(path)
		if err != nil || !bytes.Contains(append([]byte{0}, b...), []byte("\x00"+mark+r.dir+"\x00")) {
			continue // somebody else's, or gone
		}
		if pid, err := strconv.Atoi(filepath.Base(filepath.Dir(path))); err == nil {
			pids = append(pids, pid)
		}
	}
	return pids
}

// kill ends what is left of the run's processes, and says how many don't end.
func (r room) kill() (left int) {
	for range 100 {
		pids := r.processes()
		if len(pids) == 0 {
			return 0
		}
		left = len(pids)
		for _, pid := range pids {
			_ = syscall.Kill(pid, syscall.SIGKILL) // it may have ended
		}
		time.Sleep(20 * time.Millisecond) // a killed process takes a moment
	}
	return left
}

// leave removes all that the run has left: processes, mounts, files, and builds that were broken off.
func (r room) leave() error {
	defer r.lock.Close()
	var errs []error
	if left := r.kill(); left > 0 {
		errs = append(errs, fmt.Errorf("%d processes of the tests can't be killed", left))
	}
	b, err := os.ReadFile("/proc/self/mountinfo")
	errs = append(errs, err)
	for line := range strings.Lines(string(b)) {
		// The fifth field is the mount point (proc(5)).
		if f := strings.Fields(line); len(f) > 4 && strings.HasPrefix(f[4], r.dir+"/") {
			errs = append(errs, unix.Unmount(f[4], unix.MNT_DETACH))
		}
	}
	errs = append(errs, os.RemoveAll(r.dir), sweep())
	return errors.Join(errs...)
}

// sweep removes what broken builds of images left in the caches, which aren't below the room.
func sweep() error {
	guests, err := guest.CacheDir()
	if err != nil {
		return nil // there is none
	}
	return errors.Join(
		cache.Sweep(guests, "duet-guest-", os.RemoveAll), cache.Sweep(guests, "demo-", os.RemoveAll),
		cache.Sweep(filepath.Join(".cache", "image", "images"), "building-", os.RemoveAll), // of image/disk; this runs in the module's root
	)
}

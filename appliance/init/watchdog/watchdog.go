// Package watchdog restarts a host that hangs: its kernel, its first process, or a program that promised to be at work.
//
// # Place
//
// appliance/init runs it, in place of gokrazy's own, which feeds the hardware watchdog whatever happens: once this one has
// opened the device, gokrazy leaves it alone. hvd/alive is the programs' side. It imports that.
//
//	each second: all promises kept --> the hardware is fed
//	             one is broken    --> it is said, and the hardware starves; within twice Timeout it resets the host
//	             still here then  --> there is no such hardware, or it fails: the kernel is told to restart the host
//
// Without the hardware, a host whose kernel hangs stays as it is until somebody presses its button. Its partner takes over
// what was protected in any case.
package watchdog

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/hvd/alive"
)

const (
	// Timeout is how long the hardware waits for food. Intel's may wait for as long once more, and QEMU's does.
	Timeout = 30 * time.Second
	// reserve is what it may be late by, and what logs need to be on the disk without it.
	reserve = 15 * time.Second
)

// Dog is the hardware watchdog: each that there is, as one of them may not be wired to anything.
type Dog struct {
	all []*os.File // none: there is no hardware
}

// devices lists the watchdogs in a directory, each once. The one without a number is another name of watchdog0. Where there is no
// watchdog0, it is that of the management controller (IPMI), whose driver has no other name.
func devices(dir string) []string {
	paths, _ := filepath.Glob(filepath.Join(dir, "watchdog*")) // the pattern is right
	if slices.Contains(paths, filepath.Join(dir, "watchdog0")) {
		return slices.DeleteFunc(paths, func(path string) bool { return filepath.Base(path) == "watchdog" })
	}
	return paths
}

// Open takes the hardware watchdog, and tells what it is.
func Open() (d *Dog, what string) {
	d = &Dog{}
	var trouble error
	for _, path := range devices("/dev") {
		f, err := os.OpenFile(path, os.O_WRONLY, 0)
		if err != nil {
			trouble = errors.Join(trouble, err)
			continue
		}
		d.all = append(d.all, f)
		// Some have a fixed time, which the kernel makes longer by feeding them itself.
		if err := unix.IoctlSetPointerInt(int(f.Fd()), unix.WDIOC_SETTIMEOUT, int(Timeout/time.Second)); err != nil {
			trouble = errors.Join(trouble, fmt.Errorf("%s keeps a time of its own: %w", path, err))
		}
	}
	switch {
	case trouble != nil:
		what = strings.ReplaceAll(fmt.Sprintf("the hardware watchdog isn't as it should be: %v", trouble), "\n", "; ")
	case len(d.all) == 0:
		what = "no hardware watchdog: if this host's kernel hangs, restart it by hand"
	default:
		what = fmt.Sprintf("a hardware watchdog restarts this host if it hangs for %v", 2*Timeout)
	}
	return d, what
}

func (d *Dog) feed() (err error) {
	for _, f := range d.all {
		err = errors.Join(err, unix.IoctlWatchdogKeepalive(int(f.Fd())))
	}
	return err
}

// patience is how long the hardware has to reset the host, in seconds.
func (d *Dog) patience() int {
	if len(d.all) == 0 {
		return int(reserve / time.Second)
	}
	return int((2*Timeout + reserve) / time.Second)
}

// Guard feeds the hardware for as long as all promises in dir are kept, for ever. say is told when one is broken.
func (d *Dog) Guard(dir string, say func(string)) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		say(fmt.Sprintf("the watchdog sees only whether this process runs: %v", err))
	}
	w := words{}
	starved, told := 0, error(nil)
	var promises map[string]time.Time
	for range time.Tick(time.Second) {
		promises = read(dir, promises)
		late := w.look(promises)
		if late == "" {
			starved = 0
			if err := d.feed(); err != nil && told == nil {
				told = err
				say(fmt.Sprintf("the hardware watchdog can't be fed: %v", err))
			}
			continue
		}
		if starved == 0 {
			say(fmt.Sprintf("%s hangs: it has said nothing for %v. This host restarts", late, alive.Silence))
		}
		if starved++; starved == d.patience() {
			say(fmt.Sprintf("restarting because %s hangs", late))
			if err := unix.Reboot(unix.LINUX_REBOOT_CMD_RESTART); err != nil {
				say(fmt.Sprintf("this host can't restart itself: %v", err))
			}
		}
	}
}

// read returns when each promise was given, by a program's name. Where it can't look, as without descriptors, those of before stand: a host
// in that state isn't well.
func read(dir string, before map[string]time.Time) map[string]time.Time {
	entries, err := os.ReadDir(dir)
	if err != nil && !os.IsNotExist(err) {
		return before
	}
	all := map[string]time.Time{}
	for _, e := range entries {
		if info, err := e.Info(); err == nil {
			all[e.Name()] = info.ModTime()
		}
	}
	return all
}

// word is a promise, and for how many looks it has been the same.
type word struct {
	given  time.Time
	looked int
}

// words are the promises that were there at the last look.
type words map[string]word

// look notes what there is now, a second after the last time, and returns a program that has broken its promise; empty if
// none has. Only what changes counts, and not the time: that may be set.
func (w words) look(now map[string]time.Time) (late string) {
	for name := range w {
		if _, ok := now[name]; !ok {
			delete(w, name)
		}
	}
	for name, given := range now {
		was, known := w[name]
		if !known || !was.given.Equal(given) {
			was = word{given: given}
		}
		was.looked++
		w[name] = was
		if was.looked > int(alive.Silence/time.Second) {
			late = name
		}
	}
	return late
}

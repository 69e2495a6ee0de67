// Package usage tells what a program and its host use of memory and open files, so that a leak shows.
//
// # Place
//
// The daemon and hvd/warden report it through the API. hvd/playback and hvd/vmproc ask whether a
// guest has room. It imports hvd/api, for the types.
//
// # Where it looks (proc(5))
//
//	/proc/self/statm     "size resident shared ...", in pages
//	/proc/self/fd        a link for each open file
//	/proc/meminfo        "MemAvailable:    1234 kB"
//	/proc/stat           "cpu user nice system idle iowait irq softirq steal ...", in ticks
//	/proc/sys/fs/file-nr "allocated free limit"
//
// A field that can't be read stays 0: the figures are for people and for tests, and nothing needs them.
package usage

import (
	"bufio"
	"bytes"
	"fmt"
	"os"
	"runtime"
	"strconv"
	"strings"

	"github.com/duet-ft/duet/hvd/api"
)

// OfProcess is what this process uses.
func OfProcess() *api.Usage {
	u := &api.Usage{PID: os.Getpid(), Goroutines: runtime.NumGoroutine()}
	if b, err := os.ReadFile("/proc/self/statm"); err == nil {
		u.ResidentBytes = field(b, 1) * uint64(os.Getpagesize())
	}
	if names, err := os.ReadDir("/proc/self/fd"); err == nil {
		u.Files = len(names) - 1 // one is the directory's
	}
	return u
}

// WithChild is what this process and another one of the same program use together. The goroutines are this one's.
func WithChild(pid int) api.Usage {
	u := *OfProcess()
	if b, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid)); err == nil && pid != u.PID {
		u.ResidentBytes += (field(b, 1) - field(b, 2)) * uint64(os.Getpagesize()) // the program's own pages count once
		if dir, err := os.Stat(fmt.Sprintf("/proc/%d/fd", pid)); err == nil {
			u.Files += int(dir.Size()) // since Linux 6.2; to list them takes the right to look into the process
		}
	}
	return u
}

// OfHost is what all processes of this host leave, and hold open.
func OfHost() (availableBytes, openFiles uint64) {
	if b, err := os.ReadFile("/proc/meminfo"); err == nil {
		availableBytes = available(b)
	}
	if b, err := os.ReadFile("/proc/sys/fs/file-nr"); err == nil {
		openFiles = field(b, 0)
	}
	return availableBytes, openFiles
}

// Room says whether a guest's memory fits into what a host has left, in bytes; 0: that isn't known. Where it doesn't, the host's
// kernel would end some process before long, perhaps that of a VM which runs well. The error is a predicate: has ....
func Room(memory, free uint64) error {
	if free == 0 || memory <= free {
		return nil
	}
	return fmt.Errorf("has %d MiB of memory, and this host has %d MiB left", memory>>20, free>>20)
}

// field is the n-th number of a line, 0 if there is none.
func field(b []byte, n int) uint64 {
	all := strings.Fields(string(b))
	if n >= len(all) {
		return 0
	}
	v, _ := strconv.ParseUint(all[n], 10, 64) // not a number: 0
	return v
}

// available finds MemAvailable in /proc/meminfo, in bytes.
func available(meminfo []byte) uint64 { return amount(meminfo, "MemAvailable:") }

func amount(meminfo []byte, label string) uint64 {
	lines := bufio.NewScanner(bytes.NewReader(meminfo))
	for lines.Scan() {
		if rest, ok := bytes.CutPrefix(lines.Bytes(), []byte(label)); ok {
			return field(rest, 0) << 10
		}
	}
	return 0
}

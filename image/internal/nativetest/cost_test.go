package nativetest

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// cost is what processes have used. A switch is a thread getting a processor.
type cost struct{ micros, switches, calls float64 }

// plus adds a multiple of d.
func (c cost) plus(times float64, d cost) cost {
	return cost{c.micros + times*d.micros, c.switches + times*d.switches, c.calls + times*d.calls}
}

// costs are by the name of a process.
type costs map[string]cost

// of adds up the processes whose names end in suffix.
func (all costs) of(suffix string) (sum cost) {
	for name, c := range all {
		if strings.HasSuffix(name, suffix) {
			sum = sum.plus(1, c)
		}
	}
	return sum
}

// processes are names by process ID.
type processes map[int]string

type thread struct {
	id      int
	process string
}

// threads returns what the present threads have used so far, without their system calls.
func (ps processes) threads() map[thread]cost {
	all := map[thread]cost{}
	for pid, name := range ps {
		tasks, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", pid)) // the pattern is well formed
		for _, task := range tasks {
			var id int
			var nanos, waited, turns float64
			stat, _ := os.ReadFile(task + "/schedstat") // a thread may have ended
			if _, err := fmt.Sscan(filepath.Base(task)+" "+string(stat), &id, &nanos, &waited, &turns); err == nil {
				all[thread{id, name}] = cost{micros: nanos / 1000, switches: turns}
			}
		}
	}
	return all
}

// meter runs work, and returns what the processes have used for each of its units. It counts the
// calls at a tracepoint unless that is 0, which slows them down.
func (ps processes) meter(t testing.TB, tracepoint uint64, work func() (units float64)) costs {
	before, counters := ps.threads(), map[thread]*os.File{}
	for th := range before {
		if tracepoint == 0 {
			break
		}
		attr := unix.PerfEventAttr{Type: unix.PERF_TYPE_TRACEPOINT, Config: tracepoint, Bits: unix.PerfBitInherit}
		fd, err := unix.PerfEventOpen(&attr, th.id, -1, -1, unix.PERF_FLAG_FD_CLOEXEC)
		if errors.Is(err, unix.ESRCH) {
			continue
		}
		check(t, err)
		counters[th] = os.NewFile(uintptr(fd), "counter")
		defer counters[th].Close()
	}
	units, used := work(), costs{}
	for th, counter := range counters {
		var calls uint64
		check(t, binary.Read(counter, binary.NativeEndian, &calls))
		used[th.process] = used[th.process].plus(1/units, cost{calls: float64(calls)})
	}
	for th, c := range ps.threads() {
		used[th.process] = used[th.process].plus(1/units, c.plus(-1, before[th]))
	}
	return used
}

// tracepointOf returns the number of the tracepoint of one system call, or of all for "". It needs
// root outside a user namespace. Its mount of tracefs is attached nowhere, and ends with the call.
func tracepointOf(call string) (uint64, error) {
	event := "raw_syscalls/sys_enter"
	if call != "" {
		event = "syscalls/sys_enter_" + call
	}
	fs, err := unix.Fsopen("tracefs", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return 0, err
	}
	defer unix.Close(fs)
	if err := unix.FsconfigCreate(fs); err != nil {
		return 0, err
	}
	root, err := unix.Fsmount(fs, unix.FSMOUNT_CLOEXEC, unix.MOUNT_ATTR_RDONLY)
	if err != nil {
		return 0, err
	}
	defer unix.Close(root)
	text, err := os.ReadFile(fmt.Sprintf("/proc/self/fd/%d/events/%s/id", root, event))
	if err != nil {
		return 0, err
	}
	return strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64)
}

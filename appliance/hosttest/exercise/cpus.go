package exercise

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// fillVariable comes from the kernel's command line.
	fillVariable = "FILL_MIB"
	pageSize     = 4096
	// writtenPages is how many pages each CPU changes in a round.
	writtenPages = 64
)

// exerciseCPUs has all CPUs work at once for ever, on so many bytes of memory.
func exerciseCPUs(size int) {
	if err := tellVulnerabilities(); err != nil {
		fail(err)
	}
	cpus := runtime.NumCPU()
	for cpu := range cpus {
		go func() { fail(fmt.Errorf("CPU %d: %w", cpu, exerciseCPU(cpu, size/cpus/pageSize))) }()
	}
	select {}
}

// tell prints a line with its checksum, since a failover may lose any part of it.
func tell(format string, args ...any) {
	line := fmt.Appendf(nil, format, args...)
	fmt.Printf("%08x %s\n", crc32.ChecksumIEEE(line), line)
}

func tellVulnerabilities() error {
	if err := errors.Join(os.MkdirAll("/sys", 0o755), unix.Mount("sysfs", "/sys", "sysfs", 0, "")); err != nil {
		return err
	}
	files, _ := filepath.Glob("/sys/devices/system/cpu/vulnerabilities/*") // the pattern is well formed
	for _, file := range files {
		state, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		tell("vulnerability %s: %s", filepath.Base(file), strings.TrimSpace(string(state)))
	}
	return nil
}

// exerciseCPU returns only with an error. In each round it checks all its pages, changes some, and
// tells the time.
func exerciseCPU(cpu, pages int) error {
	runtime.LockOSThread()
	var only unix.CPUSet
	only.Set(cpu)
	clock, err := openKVMClock(cpu)
	if err := errors.Join(err, unix.SchedSetaffinity(0, &only)); err != nil {
		return err
	}
	memory, want := make([]byte, pages*pageSize), make([]uint64, pages)
	for writes, n := 0, pages; ; n = writtenPages {
		for range n {
			p := writes % pages
			writes++
			want[p] = uint64(writes)
			binary.LittleEndian.PutUint64(memory[p*pageSize:], want[p])
		}
		for p := range pages {
			if got := binary.LittleEndian.Uint64(memory[p*pageSize:]); got != want[p] {
				return fmt.Errorf("page %d has write %d, the last was %d", p, got, want[p])
			}
		}
		tsc, ns := clock.read()
		tell("cpu %d %d %d", cpu, tsc, ns)
		// Output that queues up would make the clock seem late.
		const drain = 1
		if err := unix.IoctlSetInt(unix.Stdout, unix.TCSBRK, drain); err != nil && !errors.Is(err, unix.EINTR) {
			return err
		}
		time.Sleep(rest)
	}
}

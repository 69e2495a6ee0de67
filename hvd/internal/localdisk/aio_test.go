package localdisk

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/hvd/internal/procs"
)

// field returns the number at a place in a file of the kernel's.
func field(t *testing.T, path string, place int) int {
	t.Helper()
	text, err := os.ReadFile(path)
	must(t, err)
	n, err := strconv.Atoi(strings.Fields(string(text))[place])
	must(t, err)
	return n
}

// blockingPages makes small requests for 400 pages, and returns how many of those have passed a
// blocking call. Asynchronous ones aren't in the kernel's rchar and wchar.
func blockingPages(t *testing.T, d Disk) int {
	count := func() int { return field(t, "/proc/self/io", 1) + field(t, "/proc/self/io", 3) }
	before, got := count(), make([]byte, 2*page)
	for i := range 100 {
		want := bytes.Repeat([]byte{byte(i)}, 2*page)
		_, errWrite := d.WriteAt(want[:page], 0)
		must(t, errors.Join(errWrite, d.WriteDurably(want[page:], page), d.Flush()))
		if _, err := d.ReadAt(got, 0); err != nil || !bytes.Equal(got, want) {
			t.Fatalf("round %d reads %d: %v", i, got[0], err)
		}
	}
	return (count() - before) / page
}

// exerciseDevice is a part of TestLoopDevice.
func exerciseDevice(t *testing.T, h Host, device string) {
	d, err := h.Open(device)
	must(t, err)
	defer d.Close()
	if n := blockingPages(t, d); n >= 100 {
		t.Errorf("%d pages by blocking calls", n)
	}
	// Linux makes a flush of FUA where the device lacks that.
	sys := "/sys/block/" + filepath.Base(device)
	before, want := field(t, sys+"/stat", 15), 2-field(t, sys+"/queue/fua", 0)
	must(t, d.WriteDurably(aligned(page), 0))
	if n := field(t, sys+"/stat", 15) - before; n != want {
		t.Errorf("a durable write has caused %d flushes, want %d", n, want)
	}
}

func memoryDisk(t *testing.T) *disk {
	fd, err := unix.MemfdCreate("disk", unix.MFD_CLOEXEC|unix.MFD_ALLOW_SEALING)
	must(t, err)
	d := newDisk(os.NewFile(uintptr(fd), fmt.Sprint("memory", fd)), size)
	d.mode = aioModeOf(fd, 0)
	t.Cleanup(func() { d.Close() })
	must(t, d.Truncate(size))
	return d
}

func TestRequestsHoldNoThread(t *testing.T) {
	if n := blockingPages(t, memoryDisk(t)); n >= 100 {
		t.Errorf("%d pages by blocking calls", n)
	}
}

func TestAsynchronousErrorsAreReported(t *testing.T) {
	d := memoryDisk(t)
	must(t, d.Truncate(page))
	if n, err := d.ReadAt(aligned(2*page), 0); n != page || err == nil {
		t.Errorf("a short read: %d bytes, %v", n, err)
	}
	_, err := unix.FcntlInt(d.Fd(), unix.F_ADD_SEALS, unix.F_SEAL_WRITE)
	must(t, err)
	if n, err := d.WriteAt(aligned(page), 0); n != 0 || !errors.Is(err, unix.EPERM) {
		t.Errorf("a refused write: %d bytes, %v", n, err)
	}
	if err := d.WriteDurably(aligned(page), 0); !errors.Is(err, unix.EPERM) {
		t.Errorf("a refused durable write: %v", err)
	}
}

// TestFullQueueFallsBack takes all slots, as disks that hang would.
func TestFullQueueFallsBack(t *testing.T) {
	q := sharedQueue()
	for range aioDepth {
		tag := <-q.free
		defer func() { q.free <- tag }()
	}
	if n := blockingPages(t, memoryDisk(t)); n < 400 {
		t.Errorf("only %d pages by blocking calls", n)
	}
}

func TestBlockingCallsDontHoldTheOnlyP(t *testing.T) {
	d, most := memoryDisk(t), runtime.GOMAXPROCS(0)+1
	defer runtime.GOMAXPROCS(most - 1)
	d.mode = blocking
	for name, call := range map[string]func() error{"flush": d.Flush, "zero": func() error { return d.Zero(0, page) }} {
		stop := procs.Adapt(most)
		must(t, call())
		if n := runtime.GOMAXPROCS(0); n != most {
			t.Errorf("%s has left %d Ps", name, n)
		}
		stop()
	}
}

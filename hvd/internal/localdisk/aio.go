package localdisk

import (
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/hvd/mem"
)

// aioDepth is enough for a disk, its replacement, and a few that hang with full queues.
const aioDepth = 256

// aioQueue runs requests by Linux's asynchronous I/O, so that their goroutines wait in Go's poller
// and hold neither a thread nor a P.
type aioQueue struct {
	aio   *mem.AIO
	slots [aioDepth]aioSlot
	free  chan uint64 // indexes of slots
}

type aioSlot struct {
	request mem.AIORequest // keeps the data on the heap
	result  chan int64
}

// sharedQueue is the process's, or nil if the kernel has none to give. It is never closed, since
// that would wait for a disk that hangs.
var sharedQueue = sync.OnceValue(func() *aioQueue {
	fd, err := unix.Eventfd(0, unix.EFD_NONBLOCK|unix.EFD_CLOEXEC)
	if err != nil {
		return nil
	}
	ended := os.NewFile(uintptr(fd), "aio")
	raw, _ := ended.SyscallConn() // it fails only for a nil file
	q := &aioQueue{free: make(chan uint64, aioDepth)}
	// Only a file that the poller has accepted has deadlines.
	if err = ended.SetReadDeadline(time.Time{}); err == nil {
		q.aio, err = mem.NewAIO(aioDepth, fd)
	}
	if err != nil {
		ended.Close()
		return nil
	}
	for i := range q.slots {
		q.slots[i].result = make(chan int64, 1)
		q.free <- uint64(i)
	}
	room := make([]mem.AIOEvent, aioDepth)
	// The poller is edge-triggered and each signal is an edge, so the counter needn't be read.
	go raw.Read(func(uintptr) bool {
		for _, e := range q.aio.Collect(room) {
			q.slots[e.Tag].result <- e.Result
		}
		return false
	})
	return q
})

// run executes a request. If that isn't done, the caller has to repeat it by a blocking call.
func (q *aioQueue) run(fd int, r mem.AIORequest) (done bool, err error) {
	var tag uint64
	select {
	case tag = <-q.free:
	default:
		return false, nil
	}
	s := &q.slots[tag]
	defer func() {
		s.request.Data = nil
		q.free <- tag
	}()
	s.request = r
	if q.aio.Submit(fd, &s.request, tag) != 0 {
		return false, nil
	}
	switch n := <-s.result; {
	case n >= 0:
		return n == int64(len(r.Data)), nil
	case unix.Errno(-n) == unix.EAGAIN, unix.Errno(-n) == unix.EINTR, unix.Errno(-n) == unix.EOPNOTSUPP:
		return false, nil
	default:
		return true, unix.Errno(-n)
	}
}

// aioMode says how a file's requests are submitted, so that io_submit waits for no device.
type aioMode int

const (
	// blocking is for all other files: a file system may wait for its journal or the page cache.
	blocking aioMode = iota
	// directDevice is a block device with O_DIRECT. With RWF_NOWAIT, a request that finds the queue
	// full or frozen, or that has to be split, fails with EAGAIN.
	directDevice
	// inMemory is a file on tmpfs, which io_submit copies at once.
	inMemory
)

func aioModeOf(fd, openFlags int) aioMode {
	var file unix.Stat_t
	var system unix.Statfs_t
	if unix.Fstat(fd, &file) != nil || unix.Fstatfs(fd, &system) != nil {
		return blocking
	}
	switch kind := file.Mode & unix.S_IFMT; {
	case kind == unix.S_IFBLK && openFlags&unix.O_DIRECT != 0:
		return directDevice
	case kind == unix.S_IFREG && system.Type == unix.TMPFS_MAGIC:
		return inMemory
	}
	return blocking
}

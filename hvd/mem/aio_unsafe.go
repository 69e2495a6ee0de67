package mem

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

// AIO is a context of Linux's asynchronous I/O (io_setup(2)). It lasts as long as the process. Like
// Send, its methods don't notify Go's scheduler, so a request must be one that can't block them.
type AIO struct {
	context uintptr
	eventfd int
}

// AIOCommand is an IOCB_CMD_ of linux/aio_abi.h.
type AIOCommand uint16

// The commands.
const (
	AIORead     AIOCommand = 0
	AIOWrite    AIOCommand = 1
	AIODataSync AIOCommand = 3
)

// AIORequest is one command for a file.
type AIORequest struct {
	Command AIOCommand
	Flags   int // of preadv2(2)
	// Data must be on the heap, and stay referenced until the request's event has been collected.
	Data []byte
	Off  int64
}

// AIOEvent is struct io_event.
type AIOEvent struct {
	Tag    uint64
	_      uint64
	Result int64 // bytes, or a negative errno
	_      int64
}

// iocb is the kernel's, on a little-endian machine with 64 bits.
type iocb struct {
	tag        uint64
	_, rwFlags uint32
	command    AIOCommand
	_          int16
	fd         uint32
	data       *byte
	length     uint64
	off        int64
	_          uint64
	flags      uint32
	eventfd    uint32
}

// NewAIO returns a context for depth requests at a time, each of which signals eventfd at its end.
func NewAIO(depth, eventfd int) (*AIO, error) {
	a := &AIO{eventfd: eventfd}
	if _, _, e := unix.Syscall(unix.SYS_IO_SETUP, uintptr(depth), uintptr(unsafe.Pointer(&a.context)), 0); e != 0 {
		return nil, e
	}
	return a, nil
}

// Submit starts a request. Unless it fails, an event with that tag follows.
func (a *AIO) Submit(fd int, r *AIORequest, tag uint64) unix.Errno {
	const signalEventfd = 1 // IOCB_FLAG_RESFD
	list := [...]*iocb{{
		tag: tag, rwFlags: uint32(r.Flags), command: r.Command, fd: uint32(fd), data: unsafe.SliceData(r.Data),
		length: uint64(len(r.Data)), off: r.Off, flags: signalEventfd, eventfd: uint32(a.eventfd),
	}}
	_, _, e := unix.RawSyscall(unix.SYS_IO_SUBMIT, a.context, 1, uintptr(unsafe.Pointer(&list)))
	return e
}

// Collect returns the events that have come, as far as they fit into room. It doesn't wait.
func (a *AIO) Collect(room []AIOEvent) []AIOEvent {
	for {
		var noWait unix.Timespec
		n, _, e := unix.RawSyscall6(unix.SYS_IO_GETEVENTS, a.context, 0, uintptr(len(room)),
			uintptr(unsafe.Pointer(unsafe.SliceData(room))), uintptr(unsafe.Pointer(&noWait)), 0)
		if e == 0 {
			return room[:n]
		} else if e != unix.EINTR {
			panic("io_getevents: " + e.Error()) // only a wrong argument causes that
		}
	}
}

package kvm

import (
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Sleep waits in the kernel until fd can be read, a signal comes, or limit has passed. With a
// negative fd it only sleeps. It is for the threads of an idle guest, which wait long and often.
//
// A thread in an ordinary system call keeps its processor of Go's scheduler for up to 10 ms, and the
// runtime's monitor wakes up to fifty times meanwhile (retake in runtime/proc.go). Sleep gives the
// processor back at once. That makes a short wait dearer.
func Sleep(fd int, limit time.Duration) {
	poll := unix.PollFd{Fd: int32(fd), Events: unix.POLLIN}
	timeout := unix.NsecToTimespec(max(0, limit.Nanoseconds()))
	ppollBlocking(&poll, &timeout)
}

// ppollBlocking must not grow its stack between the two calls of the runtime.
//
//go:nosplit
//go:norace
func ppollBlocking(poll *unix.PollFd, timeout *unix.Timespec) {
	entersyscallblock()
	_, _, _ = syscall.RawSyscall6(unix.SYS_PPOLL, uintptr(unsafe.Pointer(poll)), 1, uintptr(unsafe.Pointer(timeout)), 0, 0, 0)
	exitsyscall()
}

// The runtime promises to keep these two, for gVisor (go.dev/issue/67401).

//go:linkname entersyscallblock runtime.entersyscallblock
func entersyscallblock()

//go:linkname exitsyscall runtime.exitsyscall
func exitsyscall()

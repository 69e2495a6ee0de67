//go:build unix

package remote

import "golang.org/x/sys/unix"

// allocate returns memory outside Go's heap, where the collector would let it take twice its size.
// Only the pages that are filled take memory.
func allocate(n int) ([]byte, error) {
	return unix.Mmap(-1, 0, n, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
}

func release(b []byte) { _ = unix.Munmap(b[:cap(b)]) }

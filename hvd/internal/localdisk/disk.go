package localdisk

import (
	"errors"
	"fmt"
	"io"
	"os"
	"reflect"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/hvd/internal/procs"
	"github.com/duet-ft/duet/hvd/mem"
)

// page is an alignment that satisfies O_DIRECT on every disk.
const page = 4096

// disk is an open block device or file.
type disk struct {
	*os.File
	size atomic.Int64
	mode aioMode
	// Two pools, so that a resync's large transfers don't hold up small ones. They limit the
	// buffers to 24 MiB. An entry is nil until its first use.
	small, large pool
}

type pool struct {
	size int
	free chan []byte
}

func newPool(count, size int) pool {
	p := pool{size, make(chan []byte, count)}
	for range count {
		p.free <- nil
	}
	return p
}

func newDisk(f *os.File, size int64) *disk {
	d := &disk{File: f, small: newPool(128, 64<<10), large: newPool(16, 1<<20)}
	d.size.Store(size)
	return d
}

// misalignment is how far b starts behind a page boundary. It is stable: b escapes to the heap,
// which Go doesn't move.
func misalignment(b []byte) int { return int(reflect.ValueOf(b).Pointer() % page) }

func aligned(n int) []byte {
	b := make([]byte, n+page)
	return b[page-misalignment(b):][:n]
}

func (d *disk) ReadAt(b []byte, off int64) (int, error) {
	return d.transfer(b, off, false, func(b []byte, off int64) (int, error) {
		if done, err := d.async("read", mem.AIORequest{Command: mem.AIORead, Data: b, Off: off}); done {
			return whole(b, err)
		}
		return d.File.ReadAt(b, off)
	})
}

func (d *disk) WriteAt(b []byte, off int64) (int, error) {
	return d.transfer(b, off, true, func(b []byte, off int64) (int, error) {
		if done, err := d.async("write", mem.AIORequest{Command: mem.AIOWrite, Data: b, Off: off}); done {
			return whole(b, err)
		}
		return d.File.WriteAt(b, off)
	})
}

func (d *disk) WriteDurably(data []byte, off int64) error {
	_, err := d.transfer(data, off, true, d.writeDurably)
	return err
}

func (d *disk) writeDurably(b []byte, off int64) (n int, err error) {
	if done, err := d.async("write", mem.AIORequest{Command: mem.AIOWrite, Flags: unix.RWF_DSYNC, Data: b, Off: off}); done {
		// A device gets FUA either way, but Linux adds a flush only to the blocking call
		// (blkdev_write_iter). That covers disks which ignore FUA. It is free without a write cache.
		if err == nil && d.mode == directDevice {
			err = d.Flush()
		}
		return whole(b, err)
	}
	err = d.call("write", func(fd int) (err error) {
		n, err = unix.Pwritev2(fd, [][]byte{b}, off, unix.RWF_DSYNC)
		return err
	})
	if err == nil && n < len(b) {
		err = io.ErrShortWrite
	}
	return max(n, 0), err
}

// async tries a request without a thread. If that isn't done, the caller makes the blocking call.
func (d *disk) async(op string, r mem.AIORequest) (done bool, err error) {
	if d.mode == directDevice && r.Command != mem.AIODataSync { // a kernel thread does the flush
		r.Flags |= unix.RWF_NOWAIT
	}
	if d.mode != blocking && sharedQueue() != nil {
		err = d.call(op, func(fd int) (err error) {
			done, err = sharedQueue().run(fd, r)
			return err
		})
	}
	if !done {
		procs.WillBlock()
	}
	return done, err
}

func whole(b []byte, err error) (int, error) {
	if err != nil {
		return 0, err
	}
	return len(b), nil
}

// transfer calls do with aligned memory: b itself, or a pooled buffer for each piece of it.
func (d *disk) transfer(b []byte, off int64, write bool, do func([]byte, int64) (int, error)) (int, error) {
	if err := d.within(off, int64(len(b))); err != nil || len(b) == 0 {
		return 0, err
	}
	if misalignment(b) == 0 {
		return do(b, off)
	}
	p := d.small
	if len(b) > p.size {
		p = d.large
	}
	buf := <-p.free
	if buf == nil {
		buf = aligned(p.size)
	}
	defer func() { p.free <- buf }()
	for done := 0; done < len(b); done += len(buf) {
		piece := buf[:min(len(buf), len(b)-done)]
		if write {
			copy(piece, b[done:])
		}
		n, err := do(piece, off+int64(done))
		if !write {
			copy(b[done:], piece[:n])
		}
		if err != nil {
			return done + n, err
		}
	}
	return len(b), nil
}

// Zero prefers to deallocate. Unlike a discard, both modes guarantee zeros (fallocate(2)).
func (d *disk) Zero(off, n int64) error {
	if err := d.within(off, n); err != nil || n == 0 {
		return err
	}
	procs.WillBlock()
	for _, mode := range []uint32{unix.FALLOC_FL_PUNCH_HOLE, unix.FALLOC_FL_ZERO_RANGE} {
		err := d.call("zero", func(fd int) error {
			return unix.Fallocate(fd, mode|unix.FALLOC_FL_KEEP_SIZE, off, n)
		})
		if err == nil {
			return nil
		}
	}
	// A disk that rejects the command may report any error. One that has failed fails here too.
	return d.writeZeros(off, n)
}

func (d *disk) writeZeros(off, n int64) error {
	zeros := aligned(int(min(n, 1<<20)))
	for end := off + n; off < end; off += int64(len(zeros)) {
		if _, err := d.WriteAt(zeros[:min(int64(len(zeros)), end-off)], off); err != nil {
			return err
		}
	}
	return nil
}

func (d *disk) Flush() error {
	if done, err := d.async("flush", mem.AIORequest{Command: mem.AIODataSync}); done {
		return err
	}
	return d.call("flush", unix.Fdatasync)
}

func (d *disk) within(off, n int64) error {
	size := d.size.Load()
	if n > size-off { // The disk may have been enlarged while it was open.
		if now, err := d.Seek(0, io.SeekEnd); err == nil {
			size = now
			d.size.Store(now)
		}
	}
	if off < 0 || n < 0 || n > size-off {
		return fmt.Errorf("%s has %d bytes, and no %d at offset %d", d.Name(), size, n, off)
	}
	return nil
}

// call runs a system call while Close can't give the descriptor to another file.
func (d *disk) call(op string, f func(fd int) error) error {
	raw, err := d.SyscallConn()
	if err != nil {
		return err
	}
	closed := raw.Control(func(fd uintptr) {
		for err = unix.EINTR; err == unix.EINTR; {
			err = f(int(fd))
		}
	})
	if err = errors.Join(closed, err); err != nil {
		return &os.PathError{Op: op, Path: d.Name(), Err: err}
	}
	return nil
}

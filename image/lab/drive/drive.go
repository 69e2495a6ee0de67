// Package drive is a data disk for the lab's hosts: a file behind a volatile write cache, with the
// faults of a real disk. A plain file would hide a missing flush.
//
// # Place
//
// A Drive lives in the lab's process, so its cache survives a host's programs and ends with the
// host's power. It is served by NBD on a Unix socket: QEMU connects there for an emulated host, and
// Client for a native one.
package drive

import (
	"errors"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"sync"
	"time"
)

// SectorSize is the unit in which writes are torn and lost.
const SectorSize = 512

// Faults are what is wrong with a drive. The zero value is a healthy one.
type Faults struct {
	// FailWrites has each write fail, after a random part of it was written.
	FailWrites bool
	// FailFlushes has each flush fail, and lose a random part of the cache.
	FailFlushes bool
	// IgnoreFlushes reports flushes and durable writes as done, and leaves their data in the cache.
	IgnoreFlushes bool
	// Hang holds all requests.
	Hang bool
	// Delay is added to each request.
	Delay time.Duration
	// ErrorAfter is how long the read of a bad sector takes to fail. Real drives try for about 7 s.
	ErrorAfter time.Duration
	// ErrorBlocks holds all other requests meanwhile, as the recovery of a SATA disk does.
	ErrorBlocks bool
	// Pause holds all requests for that long: whenever the drive has worked for PauseEvery, and
	// whenever it has written PauseEveryBytes, as with a full SLC cache. Either may be zero.
	Pause, PauseEvery time.Duration
	PauseEveryBytes   int64
}

// Counts are what a drive has done so far.
type Counts struct {
	ReadBytes, WrittenBytes int64
	Flushes                 int64
	// Failed counts the requests that a fault has failed.
	Failed int64
	// Dropped counts the cached sectors that were lost.
	Dropped int64
}

// Drive is one disk. Its methods may be called concurrently.
type Drive struct {
	path     string
	listener net.Listener

	mu      sync.Mutex
	changed *sync.Cond // of faults and conns
	size    int64
	cache   cache
	faults  Faults
	pulled  bool
	bad     map[int64]bool // sectors that can't be read
	conns   map[net.Conn]bool
	counts  Counts
	// No request is served before resumes. unpaused counts the bytes written since the last pause.
	resumes  time.Time
	unpaused int64
}

var errFault = errors.New("input/output error")

// New makes a blank drive of size bytes in the file at path, and serves it on socket.
func New(path, socket string, size int64) (*Drive, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return nil, err
	}
	d := &Drive{path: path, size: size, bad: map[int64]bool{}, conns: map[net.Conn]bool{}}
	d.cache = cache{file: f, random: rand.New(rand.NewPCG(rand.Uint64(), 0))}
	d.changed = sync.NewCond(&d.mu)
	if err = f.Truncate(size); err == nil {
		d.listener, err = net.Listen("unix", socket)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	go d.accept()
	return d, nil
}

// Path is the file. It holds what a read would return, so it includes the cache.
func (d *Drive) Path() string { return d.path }

// Socket is where the drive is served.
func (d *Drive) Socket() string { return d.listener.Addr().String() }

// Size is in bytes.
func (d *Drive) Size() int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.size
}

// Grow enlarges the drive to size bytes while it works, as a RAID controller does. An emulated host
// sees that only when it has booted again, or the drive was pulled and inserted.
func (d *Drive) Grow(size int64) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if size < d.size {
		return errors.New("a drive can't shrink")
	}
	d.size = size
	return d.cache.file.Truncate(size)
}

// Set replaces the drive's faults, and ends a pause.
func (d *Drive) Set(f Faults) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.faults, d.resumes, d.unpaused = f, time.Now(), 0
	d.changed.Broadcast()
}

// Counts tells what the drive has done so far.
func (d *Drive) Counts() Counts {
	d.mu.Lock()
	defer d.mu.Unlock()
	c := d.counts
	c.Dropped = d.cache.dropped
	return c
}

// Spoil makes the sector at off unreadable until it is written.
func (d *Drive) Spoil(off int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.bad[off/SectorSize] = true
}

// Spoiled is how many sectors are unreadable.
func (d *Drive) Spoiled() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.bad)
}

// BadSectors returns the offsets of the unreadable sectors, in ascending order.
func (d *Drive) BadSectors() []int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	offsets := slices.Sorted(maps.Keys(d.bad))
	for i := range offsets {
		offsets[i] *= SectorSize
	}
	return offsets
}

// Mend makes all sectors readable again, with the data that they had.
func (d *Drive) Mend() {
	d.mu.Lock()
	defer d.mu.Unlock()
	clear(d.bad)
}

// Flip inverts the byte at off without a sign of it, as decay does.
func (d *Drive) Flip(off int64) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	var b [1]byte
	if _, err := d.cache.file.ReadAt(b[:], off); err != nil {
		return err
	}
	_, err := d.cache.file.WriteAt([]byte{^b[0]}, off)
	return err
}

// PowerCut ends all connections with their requests, and loses a random part of the cache.
func (d *Drive) PowerCut() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.powerCut()
}

func (d *Drive) powerCut() error {
	for conn := range d.conns {
		conn.Close()
	}
	clear(d.conns)
	d.resumes = time.Now()
	d.changed.Broadcast()
	return d.cache.drop()
}

// SetPulled takes the drive out of its bay, which cuts its power, or puts it back.
func (d *Drive) SetPulled(pulled bool) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.pulled = pulled; pulled {
		return d.powerCut()
	}
	return nil
}

// Pulled reports whether the drive is out of its bay.
func (d *Drive) Pulled() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.pulled
}

// Renew makes a pulled drive a new one: blank, and without faults.
func (d *Drive) Renew() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.pulled {
		return errors.New("the drive is in its bay")
	}
	d.faults = Faults{}
	clear(d.bad)
	return errors.Join(d.cache.file.Truncate(0), d.cache.file.Truncate(d.size))
}

// Close cuts the power for good. The file stays.
func (d *Drive) Close() error {
	return errors.Join(d.listener.Close(), d.SetPulled(true), d.cache.file.Close())
}

// execute carries out a request of conn. data is what is written, or the buffer of a read.
func (d *Drive) execute(conn net.Conn, r request, data []byte) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if delay := d.faults.Delay; delay > 0 {
		d.sleep(delay)
	}
	if every := d.faults.PauseEvery; every > 0 && time.Since(d.resumes) >= every {
		d.pause(d.faults.Pause)
	}
	for (d.faults.Hang || time.Now().Before(d.resumes)) && d.conns[conn] {
		d.changed.Wait()
	}
	off, n := int64(r.Offset), int64(r.Length)
	if !d.conns[conn] || off < 0 || off > d.size-n || (off|n)%SectorSize != 0 {
		return errFault
	}
	var err error
	switch r.Command {
	case commandRead:
		err = d.read(data, off)
	case commandWrite, commandZero:
		err = d.write(data, off, r.Flags&flagFUA != 0)
	case commandFlush:
		err = d.flush()
	default:
		err = errors.ErrUnsupported
	}
	if err != nil {
		d.counts.Failed++
	}
	return err
}

// sleep lets other requests pass meanwhile. d.mu is held.
func (d *Drive) sleep(length time.Duration) {
	d.mu.Unlock()
	defer d.mu.Lock()
	time.Sleep(length)
}

// pause holds the requests that haven't begun. d.mu is held.
func (d *Drive) pause(length time.Duration) {
	d.resumes, d.unpaused = time.Now().Add(length), 0
	time.AfterFunc(length, func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.changed.Broadcast()
	})
}

func within(sector, off int64, data []byte) bool {
	return sector*SectorSize >= off && sector*SectorSize < off+int64(len(data))
}

func (d *Drive) read(data []byte, off int64) error {
	for sector := range d.bad {
		if !within(sector, off, data) {
			continue
		}
		if d.faults.ErrorBlocks {
			d.pause(d.faults.ErrorAfter)
		}
		d.sleep(d.faults.ErrorAfter)
		return errFault
	}
	d.counts.ReadBytes += int64(len(data))
	_, err := d.cache.file.ReadAt(data, off)
	return err
}

func (d *Drive) write(data []byte, off int64, durably bool) error {
	if d.faults.FailWrites {
		torn := d.cache.random.IntN(len(data)/SectorSize+1) * SectorSize
		return errors.Join(errFault, d.cache.write(data[:torn], off))
	}
	if err := d.cache.write(data, off); err != nil {
		return err
	}
	d.counts.WrittenBytes += int64(len(data))
	d.unpaused += int64(len(data))
	if every := d.faults.PauseEveryBytes; every > 0 && d.unpaused >= every {
		d.pause(d.faults.Pause)
	}
	for sector := range d.bad {
		if within(sector, off, data) {
			delete(d.bad, sector)
		}
	}
	if durably && !d.faults.IgnoreFlushes {
		d.cache.settle(data, off)
	}
	return nil
}

func (d *Drive) flush() error {
	if d.faults.FailFlushes {
		return errors.Join(errFault, d.cache.drop())
	}
	if d.counts.Flushes++; !d.faults.IgnoreFlushes {
		d.cache.flush()
	}
	return nil
}

// Package mem is the guest's physical memory: one anonymous mapping, read and
// written with bounds checks, that remembers which pages the VMM itself wrote.
//
// # Place
//
// Device models (hvd/virtio) and the loader (hvd/boot) see memory only through
// this package. hvd/kvm maps the same bytes into the virtual machine. It
// imports nothing of ours.
//
// # Layout
//
// As on a PC, memory that doesn't fit below the hole for devices goes on at
// 4 GiB:
//
//	guest physical                      offset in the mapping
//	0           .. min(size, 3 GiB)     0       .. min(size, 3 GiB)
//	3 GiB       .. 4 GiB                hole: devices, local APIC
//	4 GiB       .. 4 GiB+size-3 GiB     3 GiB   .. size
//
// A machine with firmware has its flash chip behind that in the mapping, and right below 4 GiB for the guest, which can
// read it, but not write.
//
// # Dirty pages
//
// KVM's dirty log sees what the guest writes, not what the VMM writes on its
// behalf (a disk read, a received packet, a used ring). Those pages are marked
// here, and a state transfer ships the union of both. Page n of the bitmap is
// the n-th page of the mapping, not of the guest's address space.
//
// # Sockets and disks
//
// Receive, Send and AIO hand buffers to the kernel, for hvd/internal/rawio and localdisk. They are
// here as this is where addresses of memory are dealt with.
package mem

import (
	"encoding/binary"
	"errors"
	"fmt"
	"runtime"

	"golang.org/x/sys/unix"
)

// PageSize is the unit of dirty tracking and of state transfer, in bytes.
const PageSize = 4096

const (
	// LowMax is where the hole for devices begins.
	LowMax = 3 << 30
	// HighBase is where memory goes on above the hole.
	HighBase = 4 << 30
)

// ErrRange says that a guest address range isn't memory, or isn't contiguous.
var ErrRange = errors.New("guest address out of range")

// Memory is a guest's physical memory. It isn't safe for concurrent use: whoever
// owns the board owns it.
type Memory struct {
	b       []byte
	ram     uint64         // bytes that the guest can write
	low     uint64         // of these, below the hole
	dirty   []uint64       // pages written by the VMM since the last TakeDirty
	touched []int32        // the words of dirty that aren't 0
	marked  uint64         // how many those are
	bare    [PageSize]byte // scratch of HashPage
	loose   error          // why it isn't locked
	closed  func()         // or nil
}

// Region is one contiguous piece of guest memory.
type Region struct {
	Guest  uint64 // guest physical address
	Offset uint64 // offset in Bytes
	Size   uint64 // bytes
	Flash  bool   // the guest can't write it
}

// New maps size bytes of zeroed memory. size must be a positive multiple of
// PageSize.
func New(size uint64) (*Memory, error) { return NewWithFlash(size, 0) }

// flashUnit is what a flash chip and the memory before it are multiples of, in bytes: KVM's dirty log has 64 pages a word.
const flashUnit = 64 * PageSize

// NewWithFlash maps ram bytes of zeroed memory and a flash chip of flash bytes. With a chip, both must be multiples of 256 KiB.
func NewWithFlash(ram, flash uint64) (*Memory, error) {
	if ram == 0 || ram%PageSize != 0 {
		return nil, fmt.Errorf("guest memory of %d bytes: not a positive multiple of %d", ram, PageSize)
	}
	if flash > 0 && (flash%flashUnit != 0 || ram%flashUnit != 0 || flash > HighBase-LowMax) {
		return nil, fmt.Errorf("guest memory of %d bytes and a flash chip of %d: not multiples of %d", ram, flash, flashUnit)
	}
	size := ram + flash
	b, err := unix.Mmap(-1, 0, int(size), unix.PROT_READ|unix.PROT_WRITE,
		unix.MAP_PRIVATE|unix.MAP_ANONYMOUS|unix.MAP_NORESERVE)
	if err != nil {
		return nil, fmt.Errorf("map %d bytes of guest memory: %w", size, err)
	}
	// A kernel that gathers pages into huge ones takes them from the guest for a
	// moment, and KVM logs pages that come back as written (see hvd/kvm's
	// PreFault). A kernel without huge pages doesn't know the advice.
	if err := unix.Madvise(b, unix.MADV_NOHUGEPAGE); err != nil && !errors.Is(err, unix.EINVAL) {
		unix.Munmap(b)
		return nil, fmt.Errorf("advise on %d bytes of guest memory: %w", size, err)
	}
	// Tests and tools may lock no memory. A VM's process asks Unlocked.
	loose := lock(b)
	if loose != nil && !errors.Is(loose, unix.EPERM) && !errors.Is(loose, unix.ENOMEM) {
		unix.Munmap(b)
		return nil, fmt.Errorf("lock %d bytes of guest memory: %w", size, loose)
	}
	pages := size / PageSize
	return &Memory{b: b, ram: ram, low: min(ram, LowMax), dirty: make([]uint64, (pages+63)/64), loose: loose}, nil
}

// Unlocked is the kernel's error if it has refused to lock the memory, and nil if it is locked. The kernel may move pages that aren't
// locked, and two copies of a guest then count different traps.
func (m *Memory) Unlocked() error { return m.loose }

// Populate allocates all of the memory now. A page that was only read is the
// kernel's shared zero page, which goes away under KVM at the first write.
//
// It asks for huge pages, which are quicker to allocate and to free, but only meanwhile: see New.
// It goes piece by piece, so that a small host does its other work, too.
func (m *Memory) Populate() (err error) {
	if unix.Madvise(m.b, unix.MADV_HUGEPAGE) == nil { // a kernel may have none
		defer func() { err = errors.Join(err, unix.Madvise(m.b, unix.MADV_NOHUGEPAGE)) }()
	}
	for at := 0; at < len(m.b); at += populatePiece {
		piece := m.b[at:min(at+populatePiece, len(m.b))]
		if err := unix.Madvise(piece, unix.MADV_POPULATE_WRITE); err != nil {
			return fmt.Errorf("allocate %d bytes of guest memory: %w", len(m.b), err)
		}
		runtime.Gosched()
	}
	return nil
}

// populatePiece is how much memory is allocated at once, in bytes.
const populatePiece = 4 << 20

// Close unmaps the memory. Nothing may use it afterwards, the virtual CPU
// included.
func (m *Memory) Close() error {
	b := m.b
	m.b = nil
	if b != nil && m.closed != nil {
		defer m.closed()
	}
	return unix.Munmap(b)
}

// OnClose has Close call f once the memory is freed.
func (m *Memory) OnClose(f func()) { m.closed = f }

// Size is the number of bytes of the mapping: memory and flash.
func (m *Memory) Size() uint64 { return uint64(len(m.b)) }

// RAM is the number of bytes that the guest can write.
func (m *Memory) RAM() uint64 { return m.ram }

// Flash is the number of bytes of the flash chip, which ends at 4 GiB.
func (m *Memory) Flash() uint64 { return m.Size() - m.ram }

// Pages is the number of pages of memory.
func (m *Memory) Pages() int { return len(m.b) / PageSize }

// Bytes is the whole mapping, for KVM, state transfer and hashing. Writing to
// it doesn't mark pages dirty.
func (m *Memory) Bytes() []byte { return m.b }

// Page returns page n of the mapping; n must be below Pages.
func (m *Memory) Page(n int) []byte { return m.b[n*PageSize : (n+1)*PageSize] }

// IsZero reports whether page n, which must be below Pages, holds zeros only.
func (m *Memory) IsZero(n int) bool { return [PageSize]byte(m.Page(n)) == [PageSize]byte{} }

// Regions lists the contiguous pieces, in order of their guest address.
func (m *Memory) Regions() []Region {
	r := []Region{{Size: m.low}}
	if high := m.ram - m.low; high > 0 {
		r = append(r, Region{Guest: HighBase, Offset: m.low, Size: high})
	}
	if flash := m.Flash(); flash > 0 {
		r = append(r, Region{Guest: HighBase - flash, Offset: m.ram, Size: flash, Flash: true})
	}
	return r
}

// offset translates a guest range into an offset in the mapping. It is small enough to be inlined.
func (m *Memory) offset(addr, n uint64) (o uint64, ok bool) {
	if addr < m.low {
		return addr, n <= m.low-addr
	}
	o = addr - HighBase + m.low
	return o, addr >= HighBase && o < m.ram && n <= m.ram-o
}

func outOfRange(addr, n uint64) error { return fmt.Errorf("%w: %d bytes at %#x", ErrRange, n, addr) }

// View returns the n bytes at addr, for reading only, without a copy.
func (m *Memory) View(addr, n uint64) ([]byte, error) {
	o, ok := m.offset(addr, n)
	if chip := HighBase - m.Flash(); !ok && addr >= chip && addr < HighBase && n <= HighBase-addr {
		o, ok = m.ram+addr-chip, true
	}
	if !ok {
		return nil, outOfRange(addr, n)
	}
	return m.b[o : o+n : o+n], nil
}

// Read fills p from addr.
func (m *Memory) Read(addr uint64, p []byte) error {
	v, err := m.View(addr, uint64(len(p)))
	if err != nil {
		return err
	}
	copy(p, v)
	return nil
}

// Write stores p at addr and marks the pages that it touches.
func (m *Memory) Write(addr uint64, p []byte) error {
	if len(p) == 0 {
		return nil
	}
	o, ok := m.offset(addr, uint64(len(p)))
	if !ok {
		return outOfRange(addr, uint64(len(p)))
	}
	m.store(o, p)
	return nil
}

// store puts p at an offset of the mapping.
func (m *Memory) store(o uint64, p []byte) {
	copy(m.b[o:], p)
	for page := o / PageSize; len(p) > 0 && page <= (o+uint64(len(p))-1)/PageSize; page++ {
		m.Mark(int(page))
	}
}

// Program stores p in the flash chip, at bytes from its start, and marks the pages that it touches.
func (m *Memory) Program(at uint64, p []byte) error {
	if at > m.Flash() || uint64(len(p)) > m.Flash()-at {
		return fmt.Errorf("%w: %d bytes at %#x of the flash chip", ErrRange, len(p), at)
	}
	m.store(m.ram+at, p)
	return nil
}

// Uint16 reads a little-endian value at addr, by one load that stays in program order.
func (m *Memory) Uint16(addr uint64) (uint16, error) {
	if o, ok := m.offset(addr, 2); ok {
		return load16(&m.b[o]), nil
	}
	v, err := m.View(addr, 2) // it may be in the flash chip
	if err != nil {
		return 0, err
	}
	return load16(&v[0]), nil
}

// Uint32 reads a little-endian value at addr.
func (m *Memory) Uint32(addr uint64) (uint32, error) {
	v, err := m.View(addr, 4)
	if err != nil {
		return 0, err
	}
	return binary.LittleEndian.Uint32(v), nil
}

// Uint64 reads a little-endian value at addr.
func (m *Memory) Uint64(addr uint64) (uint64, error) {
	v, err := m.View(addr, 8)
	if err != nil {
		return 0, err
	}
	return binary.LittleEndian.Uint64(v), nil
}

// PutUint16 stores a little-endian value at addr, by one store that stays in program order.
func (m *Memory) PutUint16(addr uint64, v uint16) error {
	o, ok := m.offset(addr, 2)
	if !ok {
		return outOfRange(addr, 2)
	}
	store16(&m.b[o], v)
	if m.Mark(int(o / PageSize)); (o+1)%PageSize == 0 {
		m.Mark(int(o/PageSize) + 1)
	}
	return nil
}

// PutUint32 stores a little-endian value at addr.
func (m *Memory) PutUint32(addr uint64, v uint32) error {
	return m.Write(addr, binary.LittleEndian.AppendUint32(nil, v))
}

// PutUint64 stores a little-endian value at addr.
func (m *Memory) PutUint64(addr, v uint64) error {
	return m.Write(addr, binary.LittleEndian.AppendUint64(nil, v))
}

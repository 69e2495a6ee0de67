package kvm

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/hvd/mem"
)

// RingPages is how many written pages a CPU logs at most until they are harvested. Unlike a bitmap,
// a ring costs nothing for memory that isn't written, and a CPU whose ring is full makes an exit.
//
// Source: api.rst, KVM_CAP_DIRTY_LOG_RING.
const RingPages = 2048

const (
	ringBytes  = RingPages * 16
	ringOffset = 64 * mem.PageSize // KVM_DIRTY_LOG_PAGE_OFFSET

	entryDirty, entryReset = 1, 2
)

// ringEntry is struct kvm_dirty_gfn.
type ringEntry struct {
	flags atomic.Uint32
	slot  uint32
	page  uint64 // within the slot
}

type ring struct {
	mapping []byte
	entries *[RingPages]ringEntry
	next    uint32 // the first that isn't harvested
}

func (c *VCPU) mapRing() (err error) {
	c.ring.mapping, err = unix.Mmap(c.fd, ringOffset, ringBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err == nil {
		c.ring.entries = (*[RingPages]ringEntry)(unsafe.Pointer(&c.ring.mapping[0]))
	}
	return err
}

// RingHalfFull reports that Harvest is due. KVM checks for room only when it enters the guest, and a
// string instruction that makes an exit for each item logs a page each time without an entry.
func (c *VCPU) RingHalfFull() bool {
	return c.ring.entries[(c.ring.next+RingPages/2)%RingPages].flags.Load() == entryDirty
}

// Collect marks the pages in the CPUs' rings as dirty in the VM's memory, and leaves them writable.
// Protect has to follow. The CPUs may run, but then a ring lacks their latest pages. One caller at a
// time.
func (v *VM) Collect() {
	for _, c := range v.cpus {
		for r := &c.ring; r.entries[r.next%RingPages].flags.Load() == entryDirty; r.next++ {
			e := &r.entries[r.next%RingPages]
			v.mem.Mark(int(v.slots[e.slot].Offset/mem.PageSize + e.page))
			e.flags.Store(entryReset)
		}
	}
}

// Harvest is Collect, and write-protects those pages again.
func (v *VM) Harvest() error {
	v.Collect()
	// Newer kernels stop at a signal, and the other pages would stay writable.
	for slices.ContainsFunc(v.cpus, (*VCPU).awaitsReset) {
		if _, err := ioctlInt(v.fd, resetDirtyRings, 0); err != nil && !errors.Is(err, unix.EINTR) {
			return fmt.Errorf("reset the dirty rings: %w", err)
		}
	}
	return nil
}

// awaitsReset reports whether the last harvested entry does. KVM resets them in order.
func (c *VCPU) awaitsReset() bool {
	return c.ring.entries[(c.ring.next-1)%RingPages].flags.Load() == entryReset
}

package kvm

import (
	"fmt"
	"slices"
	"sync/atomic"
	"unsafe"

	"github.com/duet-ft/duet/hvd/mem"
)

// What patch 0003 of image/kernel adds for a VM of NewSplitVM. Without it Harvest does all.

// ExitIdle says that all CPUs have halted; see AwaitIdle.
const ExitIdle = 0x54

const (
	capCheckpoints = 0x5253
	pageOfIdle     = 3584
	maxRanges      = 1 << 16 // KVM_DIRTY_LIST_MAX
)

// Extended reports whether the kernel has Collect, Protect and AwaitIdle for this VM. It then also
// logs no page that the guest has only read.
func (v *VM) Extended() bool { return v.extended }

// dirtyRange is struct kvm_dirty_range.
type dirtyRange struct {
	slot, _      uint32
	offset, mask uint64
}

// Protect makes room in the rings after Collect, and write-protects these pages of the mapping, so
// that the next write to each is logged. Neighbours in rising order take least time.
func (v *VM) Protect(pages []int) error {
	ranges, slot := v.ranges[:0], 0
	for _, n := range pages {
		at := uint64(n) * mem.PageSize
		if at-v.slots[slot].Offset >= v.slots[slot].Size {
			slot, _ = slices.BinarySearchFunc(v.slots, at, func(r mem.Region, at uint64) int {
				if r.Offset+r.Size <= at {
					return -1
				}
				return 1
			})
		}
		page := (at - v.slots[slot].Offset) / mem.PageSize
		if last := len(ranges) - 1; last >= 0 && ranges[last].slot == uint32(slot) && ranges[last].offset == page&^63 {
			ranges[last].mask |= 1 << (page % 64)
		} else {
			ranges = append(ranges, dirtyRange{slot: uint32(slot), offset: page &^ 63, mask: 1 << (page % 64)})
		}
	}
	for v.ranges = ranges; len(ranges) > 0 || slices.ContainsFunc(v.cpus, (*VCPU).awaitsReset); {
		some := ranges[:min(len(ranges), maxRanges)]
		list := struct {
			count  uint64
			ranges *dirtyRange
		}{uint64(len(some)), unsafe.SliceData(some)}
		if err := ioctlPtr(v.fd, protectPages, unsafe.Pointer(&list)); err != nil {
			return fmt.Errorf("write-protect the guest's pages: %w", err)
		}
		ranges = ranges[len(some):]
	}
	return nil
}

// idleWords is struct kvm_duet_idle.
type idleWords struct{ busy, wanted atomic.Uint32 }

func (c *VCPU) idle() *idleWords { return (*idleWords)(unsafe.Pointer(&c.page[pageOfIdle])) }

// AwaitIdle reports whether all CPUs have halted, and don't have an interrupt yet. That is a hint,
// and doesn't disturb them. If they haven't and it is wanted, the last one to halt makes an ExitIdle.
func (v *VM) AwaitIdle(wanted bool) (idle bool) {
	word := &v.cpus[0].idle().wanted
	if wanted {
		word.Store(1) // first, or a CPU could halt in between
	}
	idle = !slices.ContainsFunc(v.cpus, func(c *VCPU) bool { return c.idle().busy.Load() != 0 })
	if idle || !wanted {
		word.Store(0)
	}
	return idle
}

package confine

// Budget is what a VM's processes may take beyond the memory of its guest, both in bytes. Headroom
// is for buffers of a fixed size. Of the 64th, half is for the kernel's page tables, and half for
// the bitmaps and page hashes of a state transfer.
func Budget(guest uint64) uint64 { return Headroom + guest/64 }

// guestOf is the guest that has this limit with its Budget.
func guestOf(limit uint64) uint64 { return (max(limit, Headroom) - Headroom) / 65 * 64 }

// Reserve is how much of the Budget a host sets aside when it admits a VM: all of it for a guest
// of 15 GiB or more. Smaller guests get less, down to what the processes take with empty buffers,
// or their reserves would outweigh them.
func Reserve(guest uint64) uint64 {
	const idle, small = 48 << 20, 1 << 30
	return min(Budget(guest), idle+(max(guest, small)-small)/8)
}

// HeapLimit is the size at which the VM's process must collect garbage to stay within the Reserve.
// It is never so low that a burst of log makes the collector run without rest.
func HeapLimit(guest uint64) uint64 {
	const least, wardenAndSockets = 512 << 20, 128 << 20
	outside := wardenAndSockets + guest/128
	return max(Reserve(guest), least+outside) - outside
}

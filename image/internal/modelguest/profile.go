package modelguest

import (
	"time"
)

// Profile is a VM with its work and its clients, which back off as TCP does.
type Profile struct {
	CPUs    int // 0: one, in lockstep
	Clients int
	Load    Load
}

// Reference is the VM for which a feature has to work: a database with 4 vCPUs, 64 GiB of memory,
// 500 GiB of data, 2,000 random writes of 8 KiB a second, and 32 clients.
//
// Both sizes are modelled. The memory has KVM's costs, but a state transfer copies only MemoryMiB.
// The disk has its full size, but holds noise only in its first FilledMiB and where the guest has
// written.
var Reference = Profile{
	CPUs: 4, Clients: 32,
	Load: Load{Pages: 20, Blocks: int(2000 * Tick / time.Second), DataMiB: 500 << 10, MemoryGiB: 64},
}

// FilledMiB is how much of Load.DataMiB has noise from the start.
const FilledMiB = 4

// DiskBytes is the size of the disk that the guest needs.
func (p Profile) DiskBytes() uint64 { return diskBytes + uint64(p.Load.DataMiB)<<20 }

// What KVM takes to switch the dirty log of a GiB that the guest has used: on as measured in
// cloud-hypervisor's issue 8899, and off as in Linux 6.13's commit "Batch TLB flushes when zapping
// collapsible TDP MMU SPTEs", which the hosts' kernel lacks.
const logOnPerGiB, logOffPerGiB = 5 * time.Millisecond, 55 * time.Millisecond

// switchLog takes as long as KVM does for Load.MemoryGiB. KVM has no mappings to visit in a machine
// that hasn't run yet.
func (c *core) switchLog(on bool) {
	cost := logOffPerGiB
	if on {
		cost = logOnPerGiB
	}
	time.Sleep(cost * time.Duration(c.mappedGiB.Load()))
}

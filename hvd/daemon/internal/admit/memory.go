package admit

import "fmt"

const (
	// JobMiB is the memory that counts for a job that copies data. The largest is a backup whose
	// spool has no room on the volume, with about 75 MiB.
	JobMiB = 96
	// marginMiB stays free beside the jobs, for the kernel and the VMs' buffers.
	marginMiB = 32
)

// Memory is what a host has for jobs, in MiB.
type Memory struct {
	// Free is what the kernel has available now; 0 if that isn't known.
	Free int
	// Unpromised is what is left if all VMs run, and use all their memory and their reserves.
	Unpromised int
}

// Memory records whether one more job lacks memory beside those that run. These count in full even
// against what is free, since they may not have allocated their buffers yet. The first job needs
// nothing unpromised: the host's own share covers it, or a full host could never make a backup.
func (f Facts) Memory(m Memory, running int) {
	left := max(0, m.Unpromised) + JobMiB
	if m.Free > 0 {
		left = min(left, m.Free-marginMiB)
	}
	if left -= running * JobMiB; left < JobMiB {
		f[LowMemory] = fmt.Sprintf("a job needs %d MiB, and %d are left", JobMiB, max(0, left))
		f.Set(MemoryJobs, running > 0)
	}
}

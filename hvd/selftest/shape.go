package selftest

import (
	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/mem"
)

// shape is the size of the guest that takes checkpoints.
type shape struct {
	cpus         int
	memory, fill uint64 // bytes that it has, and that its program uses
	// populate allocates all memory at once and in huge pages, as for a secondary. Otherwise only
	// the pages that the guest writes take the host's memory.
	populate bool
}

// shapeFor fits two copies into a host's free bytes. A computer that isn't dedicated to Duet has
// other work, and gives less than 2 GiB.
func shapeFor(cpus int, free uint64, dedicated, emulated bool) shape {
	s := shape{cpus: min(max(cpus, 2), board.MaxCPUs), memory: 5 << 30, fill: 512 << 20}
	switch {
	case free < 3<<29:
		s.memory, s.fill = guestMemory, 16<<20
	case emulated || free < 4<<30:
		s.memory, s.fill = mem.LowMax+256<<20, 32<<20
	case dedicated && free >= 12<<30:
		s.fill, s.populate = 4<<30, true
	}
	return s
}

package upkeep

import "time"

// Rank is the one order of hosts: VMs move to the lower rank, and that host wins a race for them.
type Rank uint8

// The ranks.
const (
	Fit    Rank = iota
	Ailing      // it serves clients, but has hardware errors or runs on battery
	CutOff      // clients don't reach it
)

// Handicap is how late a host asks for a VM that its partner may ask for, too. A delay can't make
// two winners. An ailing host's clients wait meanwhile, so its delay is short; that of a host which
// is cut off costs nothing, and ends within a lease.
func (r Rank) Handicap() time.Duration {
	return [...]time.Duration{Fit: 0, Ailing: time.Second, CutOff: 5 * time.Second}[min(r, CutOff)]
}

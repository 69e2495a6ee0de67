package vm

import (
	"sync/atomic"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/virtio/blk"
)

// Stats are an engine's live counters, since it was made.
type Stats struct {
	Exits, Ticks, Inputs atomic.Uint64 // counted exits, timer deadlines, logged inputs
	Resyncs, ResyncBytes atomic.Uint64
	// Of a primary: logged inputs by what the guest had come to when they were
	// applied, and the set of traps in force (flags of kvm.Counted).
	AtExit, AtTrap, AtPoint, AtResync, Traps atomic.Uint64
	Points                                   atomic.Uint64     // of a primary: kicks that ended at a point
	byTrap                                   [kvm.Kinds]uint64 // AtTrap by kind; the loop's
	LogBytes                                 atomic.Uint64
	// Of a primary: completed reads of disks in the log, those of them that are
	// references, and the bytes of log that all of them and the references take.
	Reads, ReadRefs, ReadLogBytes, RefLogBytes atomic.Uint64
	Throttled                                  atomic.Uint64 // times the guest was slowed down for its secondary
	Divergences                                atomic.Uint64 // of this copy
	Position, Clock                            atomic.Uint64 // counted exits; guest time, ns
	LSN, Verified                              atomic.Uint64 // primary: written; secondary: received, and verified

	Promises, Recalls atomic.Uint64 // of a primary
	// Frames that were given to the guest unsegmented, and those that it had no room for.
	LargeFrames, FramesLost atomic.Uint64

	// What a live guest has asked of its disks and network cards, in bytes.
	DiskRead, DiskWritten, NetIn, NetOut atomic.Uint64

	Checkpoints CheckpointStats

	threads [board.MaxCPUs]atomic.Int32 // IDs of those that run the guest's CPUs; 0: none does

	// ClockBehind is how far a live guest's RTC is behind this host's date, ns. Linux starts from
	// the RTC and counts the same time, and sets it when a time service has corrected the date.
	ClockBehind atomic.Int64

	faults atomic.Pointer[[]string]

	Way Way // what a request of a client waits for
}

// ran notes an exit.
func (s *Stats) ran(m *machine.Machine) {
	s.Exits.Add(1)
	s.Position.Store(m.Position())
	s.Clock.Store(m.Clock())
}

// made counts the bytes of an effect.
func (s *Stats) made(x *board.Effect) {
	switch {
	case x.Kind == board.Frame:
		s.NetOut.Add(uint64(len(x.Data)))
	case x.Kind != board.DiskRequest:
	case x.Request.Op == blk.OpRead:
		s.DiskRead.Add(uint64(x.Request.Len))
	case x.Request.Op == blk.OpWrite:
		s.DiskWritten.Add(uint64(x.Request.Len))
	}
}

// Faults are the devices that rest because the guest's driver broke a rule, and
// which, one line each, as of the last second or so of guest time.
func (s *Stats) Faults() []string {
	if f := s.faults.Load(); f != nil {
		return *f
	}
	return nil
}

// ticked counts a timer's deadline, and now and then looks which devices rest.
func (s *Stats) ticked(resting func() []string) {
	if s.Ticks.Add(1)%ticksPerLook == 1 {
		f := resting()
		s.faults.Store(&f)
	}
}

// ticksPerLook is a second at Debian's 250 Hz.
const ticksPerLook = 250

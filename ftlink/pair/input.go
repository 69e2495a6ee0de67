package pair

import (
	"fmt"
	"time"
)

// Input is what happens to a machine: one of the types below, whose comments say when a driver
// gives them. A machine takes one input at a time. All outputs of an input are carried out, as
// Output says, before the next input is given.
type Input interface{ input() }

// Tick says what time it is. It comes at least twice in each Config.Heartbeat: a machine has no
// other clock, and notices only then that time has passed. Inputs before the first Tick are ignored.
type Tick struct {
	Now time.Duration // since any fixed point, by a clock that never goes back, and read after all earlier inputs were given
}

// Received is a message of the peer that came in over a path.
type Received struct {
	Path Path
	Msg  Message
}

// LinkUp says that there is a new log stream to the peer. A stream delivers all that is sent on it,
// once and in order, until LinkDown. A stream that broke is never resumed.
type LinkUp struct {
	Incarnation uint64 // of the process at the other end
}

// LinkVia says which path the log stream takes. It comes after each LinkUp, and each time the stream changes
// its path, at most Config.LinkPatience after the change. If it comes later, the machine takes the silence of
// the old path for a broken stream. A change of path loses and repeats nothing; if something was lost,
// LinkDown comes instead.
type LinkVia struct{ Path Path }

// LinkDown says that the log stream broke. The state transfer or log that it carried ends with it:
// from here on nothing of that is sent, taken in or acknowledged, on any stream.
type LinkDown struct{}

// CarrierLost says that the direct cable has no carrier. It holds until a message comes over it.
type CarrierLost struct{}

// VolumeBusy says that the volume has completed some command of this copy. An arbiter operation
// that waits meanwhile is then queued behind others, and the volume doesn't count as lost.
type VolumeBusy struct{}

// Answer is how an arbiter operation ended.
type Answer uint8

// The answers. A swap's outcome is unknown when its reply was lost and
// reading back settled nothing: the same swap is then asked for again, which
// is safe because the new block has its own nonce.
const (
	Unknown Answer = iota // nothing is known; ArbiterDone.Err says why
	Swapped               // the block holds New
	Current               // the block holds ArbiterDone.Block; as the answer to a swap: not swapped
)

// ArbiterDone answers an Arbiter output. Each is answered exactly once, with no time limit but
// those of the session with the volume: a flush may take minutes, and a retry would start it over.
type ArbiterDone struct {
	// Op is that of the Arbiter output. A block that the driver has read for a reason of its own
	// comes with Op 0, as from Driver.Lost in hvd/driver.
	Op     uint64
	Answer Answer
	// Block is what the volume holds, with answer Current. It must survive a loss of the volume's power,
	// whichever host wrote it: the driver syncs the volume, and reads the block again, before it tells a
	// block that the machine doesn't know. Else a block could come back that was replaced, and two hosts
	// could win. registrant.Copy.Arbitrate does this for hvd/driver.
	Block Block
	Err   error
}

// Renewed answers a Renew output, exactly once, and only when that write can't take effect any more: else the counter could get an earlier
// content back. So a driver gives the write no time limit but those of its session, which end the connection.
type Renewed struct {
	Op  uint64 // that of the Renew output
	Err error  // nil: whoever reads the counter from now on finds this write or a later one, unless the volume restarts
}

// Counted answers a ReadCounter output, exactly once, with what the volume held after that output. No earlier read may stand in for it.
type Counted struct {
	Op    uint64 // that of the ReadCounter output
	Mark  uint64 // differs whenever the counter's content does
	Login uint64 // differs whenever the volume may have restarted between two reads
	Err   error
}

// FenceDone answers a Fence output. With Config.Counter a Tick comes right before it: the lease must not have ended during the fence.
type FenceDone struct {
	Err error // nil: nothing that the fenced host has issued can reach the volume any more
}

// Admit begins the seeding of a machine that AwaitsTurn. Any other machine ignores it, and doesn't
// keep it for later.
type Admit struct{}

// SeedBegin says that the peer's state begins to arrive. A machine that doesn't want it answers by
// EndSeed.
type SeedBegin struct{ Seed Seed }

// Seeded says that the full state of a seeding is restored here. The log of that seeding follows, on the
// stream that carried the state.
type Seeded struct{ Seed Seed }

// Gated answers Gate{GateAcked}. It is given once the gate is set and the volume has all that the guest was told is written before the log
// began: the secondary doesn't know of that. It is never given before.
type Gated struct {
	// LSN is the length of the log after the gate was set. So the log up to LSN explains every effect
	// that left while the gate was open.
	LSN uint64
}

// Progress says how far a secondary is in the log of a seeding. The secondary's driver gives it when it
// sends an acknowledgement, the primary's when one arrives. An acknowledgement counts only if it came on
// the stream that carries the log of Seed; in hvd/driver, the type channel sees to that. The machine
// ignores the progress of any seeding but the present one.
type Progress struct {
	Seed     Seed
	Received uint64 // the secondary holds the log up to this LSN
	Verified uint64 // the secondary has executed the log up to this LSN, with equal fingerprints
}

// Consumed answers Consume. It is given only when the secondary has executed everything that it has
// acknowledged, and also everything else that it had received when Consume came. Only log that can't be
// executed without the primary may be left over; none of it was acknowledged.
type Consumed struct {
	LSN uint64 // up to which the log is executed
}

// Registered answers a Register output.
type Registered struct {
	Op  uint64 // that of the Register output
	Err error  // nil: this host may write to the volume
}

// Paused answers a Pause output. It is given only when nothing that the guest did can reach the disk or the
// network later: no disk request is under way, every effect has left, and the log has ended.
type Paused struct {
	Op  uint64 // that of the Pause output
	LSN uint64 // the length of the log
}

// Fault is why a copy can't go on as it is.
type Fault uint8

// The faults. A secondary that can't go on reports Diverge, also when its guest came to an end that the
// primary's guest didn't come to; a copy that is broken reports Crashed. In hvd/driver, faultOf decides.
const (
	Crashed    Fault = 1 + iota // this copy is broken, through no fault of the guest
	Diverge                     // secondary: execution differs from the primary's, or the log can't be followed
	Shutdown                    // live: the guest switched itself off and all its effects have left
	SeedFailed                  // either side: the transfer failed
	Lagging                     // live: the secondary is too far behind
	Refused                     // live: the volume refused a write, the key is fenced
	Unbootable                  // live: the guest's disk has nothing to boot, as long as nobody changes it
	Reset                       // live: the guest asked to be started anew, and all its effects have left
	TooBusy                     // live: the guest writes to its memory faster than a state transfer sends it
	WentBack                    // the volume lacks writes that it had acknowledged
)

var faultNames = [...]string{
	Crashed: "the copy crashed", Diverge: "the secondary's execution diverged", Shutdown: "the guest switched itself off",
	SeedFailed: "the state transfer failed", Lagging: "the secondary is too far behind", Refused: "the volume refused a write",
	Unbootable: "the guest can't be booted from its disk", Reset: "the guest asked for a reset",
	TooBusy: "the guest writes to its memory faster than it can be sent", WentBack: "the volume has gone back in time",
}

// String says what is wrong, as part of a sentence.
func (f Fault) String() string {
	if int(f) < len(faultNames) && faultNames[f] != "" {
		return faultNames[f]
	}
	return fmt.Sprintf("fault(%d)", uint8(f))
}

// Faulted reports a fault of the local copy.
type Faulted struct{ Fault Fault }

// Verb is what a user asks for.
type Verb uint8

// The commands.
const (
	Start        Verb = 1 + iota // boot a VM that is stopped
	Stop                         // switch the VM off, now
	ForceStart                   // boot the VM here although the block gives it to the other host, which the user knows to be off
	Switchover                   // exchange the roles of the two copies, with nothing lost
	TestFailover                 // drop the live copy, so that the secondary takes over
	Drain                        // the VM is to leave this host, and no copy of it to be started or received here
	Undrain                      // the end of that
	Unprotect                    // the VM is to run without a secondary
	Protect                      // the end of that
	VolumeCut                    // the host knows that its way to the volume is cut: a primary needn't wait to find out
	Park                         // the host shuts down: nothing starts, and a guest that powers off is to run again
	Unpark                       // the end of that
	ParkNow                      // switch the guest of a parked copy off, now; it is to run again
)

// Command is a user's.
type Command struct{ Verb Verb }

func (Tick) input()        {}
func (Received) input()    {}
func (LinkUp) input()      {}
func (LinkVia) input()     {}
func (LinkDown) input()    {}
func (ArbiterDone) input() {}
func (FenceDone) input()   {}
func (Renewed) input()     {}
func (Counted) input()     {}
func (Admit) input()       {}
func (SeedBegin) input()   {}
func (Seeded) input()      {}
func (Gated) input()       {}
func (Progress) input()    {}
func (Consumed) input()    {}
func (Registered) input()  {}
func (Paused) input()      {}
func (Faulted) input()     {}
func (Command) input()     {}
func (CarrierLost) input() {}
func (VolumeBusy) input()  {}

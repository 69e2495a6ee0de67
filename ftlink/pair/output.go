package pair

import (
	"fmt"
	"time"

	"github.com/duet-ft/duet/ftlink/wire"
)

// Output is what a machine wants done: one of the types below. Each type says what has to be done before
// it, and before the input that answers it.
//
// The outputs of one Step are carried out in their order. Send, Arbiter, Renew, ReadCounter, Fence, Register, StartSeed, Pause,
// Consume and Boot are only started. All others are complete before the next output is carried out, and
// before the next input is given. In hvd/driver, Driver.Step and carryOut see to that.
type Output interface {
	fmt.Stringer
	output()
}

// Path is a way to the peer. In an input, the zero value stands for Direct.
type Path = wire.Path

// The paths.
const (
	Direct     = wire.Direct     // the direct link
	Management = wire.Management // the management network
)

// paths has room for what is known of each path, by its number.
const paths = Management + 1

// Send sends a message to the peer. It may get lost. While the driver takes long to carry out an output, it
// may send the last message again with a higher Seq, so that the peer doesn't suspect this copy. It must stop
// that after a bounded time: a copy that hangs has to fall silent.
type Send struct {
	Path Path
	Msg  Message
}

// ArbiterKind is an operation on the arbiter block.
type ArbiterKind uint8

// The operations.
const (
	Read ArbiterKind = 1 + iota
	Swap             // COMPARE AND WRITE of Old by New
)

// Arbiter asks for an operation on the arbiter block. ArbiterDone with the same Op answers it. A few
// operations may be under way at once, at most one of them a Swap.
type Arbiter struct {
	Op       uint64
	Kind     ArbiterKind
	Old, New Block // Swap
	Flush    bool  // Read: flush the volume before answering, to find out how long that takes
}

// Renew writes the counter, a block of the volume beside the arbiter block. Renewed answers it. One is under way at a time.
type Renew struct {
	Op    uint64
	Count Nonce // what is written; no two writes share one
}

// ReadCounter reads the counter. Counted answers it. One is under way at a time.
type ReadCounter struct{ Op uint64 }

// Lease says until when anything of the guest's may leave, whatever the gate says, by the clock of Tick. The driver looks at that clock where an
// effect leaves: the machine closes the gate only at its next tick, which may come late. A copy has Forever at first, and again after Halt.
type Lease struct{ Until time.Duration }

// Fence preempts the other host's reservation key and aborts its commands. FenceDone answers it.
//
// The driver registers this host's own key first if it isn't registered: no write of this copy is under way yet.
// At any other time a copy that was fenced must not register by itself while writes of its guest may be under
// way, or these would land after the fence. registrant.Copy.Rejoin keeps that rule when a session with the
// volume is restored.
type Fence struct{ Host HostID }

// StartSeed starts to send the live guest's full state on the log stream, and then its log. On the peer,
// SeedBegin and Seeded tell that the state arrives and is complete. A failure is Faulted{SeedFailed} here.
//
// The log begins at LSN 0, where the guest stands still for the last part of its state. From that position
// on every effect carries an LSN of this log, also in the output gate, which is still open then. The log
// goes on the stream that carried the state, and on no other: when that stream ends, the log ends.
type StartSeed struct{ Seed Seed }

// EndSeed ends a seeding and the log that follows it, on either side, and resets the stream that carried
// them. After EndSeed nothing of them is sent, taken in or acknowledged, and acknowledgements that still
// arrive don't count.
type EndSeed struct{ Seed Seed }

// GateMode is when a live copy's effects may leave.
type GateMode uint8

// The modes of the gate.
const (
	GateClosed GateMode = iota // nothing leaves
	GateAcked                  // what the secondary of the present seeding has acknowledged leaves
	GateOpen                   // everything leaves
)

// String is the mode's name.
func (g GateMode) String() string { return [...]string{"closed", "acked", "open"}[min(g, 2)] }

// Gate sets the output gate. GateAcked is answered by Gated, once the gate is set.
type Gate struct{ Mode GateMode }

// Consume asks the secondary to execute all of the log that it has received by now. Consumed answers it.
// Log that arrives later waits: it is neither executed nor acknowledged, unless the role changes back to
// Secondary because the primary is heard again. Consume may come again after that.
type Consume struct{}

// Seal tells the secondary to take no more log, and resets the stream. From here on the secondary receives
// nothing and acknowledges nothing. The machine asks for the block only after that.
type Seal struct{}

// Register lets this host write to the volume, before a switchover gives it the VM. Registered answers it.
// That is safe because this copy has no disk request under way: it was never live, or its guest stood still
// before it yielded.
type Register struct{ Op uint64 }

// Pause stops the live guest where it is, for a switchover. From here on the guest makes no effect. Inputs
// are still taken in at that position until no disk request is under way and every effect has left. Then the
// log ends, and Paused answers. Inputs that come later wait, or are dropped as on a busy wire.
type Pause struct{ Op uint64 }

// Resume lets a paused guest go on, whether Paused came or not: the switchover is given up.
type Resume struct{}

// Yield is the former primary's step of a switchover: it makes the paused copy the secondary of a seeding
// whose state this copy has already. The log of that seeding arrives from LSN 0 on the stream that carried
// this copy's own log the other way.
//
// That log may arrive before Yield does, as soon as the machine has asked for the block: the block decides who
// leads, not the stream. So the driver keeps what arrives from Pause on, and gives it to the secondary that
// Yield makes. In hvd/driver, expectLog and channel.follow do that.
type Yield struct{ Seed Seed }

// TakeOver is the former secondary's step of a switchover: it makes this copy, which has executed all of the
// log, the primary of a seeding that needs no state transfer. A new log begins here at LSN 0, on the stream
// that carried the last log the other way. Effects wait for its acknowledgements, as in GateAcked. Nothing
// more of the old log is taken in.
type TakeOver struct{ Seed Seed }

// Reissue submits every disk request that the log shows as issued and not as completed. It comes only after the
// other host was fenced, or after TakeOver.
type Reissue struct{}

// GoLive lets the former secondary execute on its own. It comes after Reissue and Gate{GateOpen}, or after
// TakeOver and Reissue.
type GoLive struct{ Epoch uint64 }

// Boot starts the guest anew from its disk. That may take seconds, and inputs are given meanwhile: a Gate,
// StartSeed or Announce that comes before the guest is there applies to it once it is. A Halt gives the boot up.
type Boot struct{ Epoch uint64 }

// Announce tells the network where the VM's address is now. It comes again
// when the former primary has halted.
type Announce struct{}

// Halt destroys the local copy's guest, its state and the effects that are held. The copy's session with the volume
// ends as well, if the guest may have disk requests under way: none of them may take effect once the VM runs
// elsewhere, or is started again. In hvd/driver, Driver.Over tells that the session has to end.
type Halt struct{}

// Event is for people, and for programs that watch.
type Event struct {
	At    time.Duration
	Epoch uint64 // of the block that is known
	Kind  Kind
	From  Role   // before the event
	Role  Role   // after it
	Cause string // why, one line; empty: What says no more than that
	What  string // one line

	Reason      Reason // what happened, for programs
	CauseReason Reason // why, for programs; empty: nothing caused it, or only a text tells
	Values      Values // from which Render makes What and Cause
}

func (Send) output()        {}
func (Arbiter) output()     {}
func (Renew) output()       {}
func (ReadCounter) output() {}
func (Lease) output()       {}
func (Fence) output()       {}
func (StartSeed) output()   {}
func (EndSeed) output()     {}
func (Gate) output()        {}
func (Consume) output()     {}
func (Seal) output()        {}
func (Register) output()    {}
func (Pause) output()       {}
func (Resume) output()      {}
func (Yield) output()       {}
func (TakeOver) output()    {}
func (Reissue) output()     {}
func (GoLive) output()      {}
func (Boot) output()        {}
func (Announce) output()    {}
func (Halt) output()        {}
func (Event) output()       {}

// String names the path, and the role that the message tells.
func (o Send) String() string { return fmt.Sprintf("send %v %v", o.Path, o.Msg.Role) }

// String says what is read, or swapped for what.
func (o Arbiter) String() string {
	if o.Kind == Read {
		return "read block"
	}
	return fmt.Sprintf("swap %v -> %v", o.Old, o.New)
}

// String names the command.
func (Renew) String() string { return "renew the counter" }

// String names the command.
func (ReadCounter) String() string { return "read the counter" }

// String says when the lease ends.
func (o Lease) String() string {
	if o.Until == Forever {
		return "needs no lease"
	}
	return fmt.Sprintf("lease until %.3f", o.Until.Seconds())
}

// String names the host that is shut out.
func (o Fence) String() string { return fmt.Sprintf("fence %v", o.Host) }

// String names the seeding that begins.
func (o StartSeed) String() string { return fmt.Sprintf("start seed %v", o.Seed) }

// String names the seeding that ends.
func (o EndSeed) String() string { return fmt.Sprintf("end seed %v", o.Seed) }

// String names the gate's new mode.
func (o Gate) String() string { return fmt.Sprintf("gate %v", o.Mode) }

// String names the command.
func (Consume) String() string { return "consume" }

// String names the command.
func (Seal) String() string { return "seal" }

// String names the command.
func (Register) String() string { return "register" }

// String names the command.
func (Pause) String() string { return "pause" }

// String names the command.
func (Resume) String() string { return "resume" }

// String names the seeding that this copy follows from now on.
func (o Yield) String() string { return fmt.Sprintf("yield, follow seed %v", o.Seed) }

// String names the seeding that this copy leads from now on.
func (o TakeOver) String() string { return fmt.Sprintf("take over, lead seed %v", o.Seed) }

// String names the command.
func (Reissue) String() string { return "reissue" }

// String names the command and the epoch that was won.
func (o GoLive) String() string { return fmt.Sprintf("go live, epoch %d", o.Epoch) }

// String names the command and the epoch that was won.
func (o Boot) String() string { return fmt.Sprintf("boot, epoch %d", o.Epoch) }

// String names the command.
func (Announce) String() string { return "announce" }

// String names the command.
func (Halt) String() string { return "halt" }

// String is what happened, behind the role and the epoch.
func (o Event) String() string {
	return fmt.Sprintf("event (%v, epoch %d): %s", o.Role, o.Epoch, o.What)
}

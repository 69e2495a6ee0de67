package driver

import (
	"errors"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/ftlink/wire"
)

// Machine is the protocol, which decides: a pair.Machine, or one around it that watches.
type Machine interface {
	Step(pair.Input) []pair.Output
	Role() pair.Role
	Block() pair.Block
	CurrentSeed() pair.Seed
	Protected() bool
	Unmovable() string
	WhyUnmovable() pair.Reason
	Stopping() bool
	Replace(peer pair.HostID) error
}

// Config is what a driver has around it. Only the loop calls what is here, unless a comment allows others to.
type Config struct {
	Machine Machine
	Level   pair.Level
	// MaxStall is how far a secondary may lag, as Live.Lag has it. One that lags more for a second counts as stuck.
	MaxStall time.Duration

	Loop Loop
	// Now is the time since any fixed point, by a clock that never goes back.
	Now func() time.Duration
	// Status tells other goroutines what the copy is.
	Status *Published

	Host    Host
	Volume  Volume
	Counter Counter // nil for a Machine without pair.Config.Counter
	Network Network
	// Event is told what happens, for people and for programs that watch.
	Event func(pair.Event)
	// Trouble keeps what is wrong with this copy, for people who ask; nil: nothing is any more. Any goroutine may call it.
	Trouble func(error)
	// Say prints a line for people. Any goroutine may call it.
	Say func(line string)
}

// Host makes this host's executions of the VM.
type Host interface {
	// Boot loads the guest from its disk, which takes seconds. ready gets the guest, which stands at its first instruction, or the
	// error that kept it from being loaded, such as ErrUnbootable or ErrOutdated. Any goroutine may call ready, once. cancel gives the
	// boot up; ready may still come.
	Boot(epoch uint64, ready func(Live, error)) (cancel func())
	Inbound
}

// Inbound takes what comes from the peer and isn't the protocol's. The link's goroutine calls its methods.
type Inbound interface {
	// Receive makes a machine for the state that a peer's copy sends, and answers by a Control frame with Points, and by
	// Have frames. The error is an Unfit if this host can't follow the other one.
	Receive(begin wire.SeedBegin, from Stream) (Arrival, error)
	// Packet takes an Ethernet frame that came for the VM at the host that it has left.
	Packet(frame []byte)
	// Diverged takes a secondary's report of how its execution differs.
	Diverged(from Stream, d wire.Divergence)
}

// Why a guest can't be booted.
var (
	// ErrUnbootable says that another try would fail the same way.
	ErrUnbootable = errors.New("the guest can't be booted from its disk")
	// ErrOutdated says that this process knows an older definition of the VM: the next process goes on.
	ErrOutdated = errors.New("the VM's definition was changed: the process starts anew with it")
)

// NotBooted is a Trouble: why the guest can't start.
type NotBooted struct{ error }

// Unwrap is the error.
func (n NotBooted) Unwrap() error { return n.error }

// Unfit says in one line why this host can't follow another one. Another state transfer between the same two processes would fail
// the same way, so Link.Up turns down each later stream between them.
type Unfit string

// Error is the line.
func (u Unfit) Error() string { return string(u) }

// Arrival is a machine whose state arrives. It belongs to the link's goroutine.
type Arrival interface {
	// Page takes the content of a page of memory, which is valid during the call.
	Page(n int, content []byte) error
	// Restore takes the rest of the state. The guest stands where the log begins that f acknowledges.
	Restore(state []byte, f *Follower) (Replica, error)
	// Drop ends a machine whose state isn't complete.
	Drop()
}

// Intake is how the log comes to a replica. Any goroutine may call its methods.
type Intake interface {
	// Feed adds a piece of the log, which the replica keeps.
	Feed(lsn uint64, log []byte) error
	// Give takes what a request of the primary has read from a disk; see Follower.Want.
	Give(disk int, id uint64, data []byte) error
	// Held is the LSN up to which the replica could execute the log if its primary died now. received is the LSN up to which the log
	// has come. Held is less while a disk's data, which the log only refers to, isn't read.
	Held(received uint64) uint64
	// Limit is the LSN up to which the log may be acknowledged. Between Consumed and GoOn that is what had come before Consumed.
	Limit() uint64
}

// Replica is a guest that executes its primary's log.
type Replica interface {
	Intake
	// Replay begins to execute the log. ended is told why that ended, unless Finish or Halt did it.
	Replay(ended func(error))
	// Consumed has f called once, when the replica has executed all of the log that has come, as far as that is possible without the
	// primary. f gets the LSN. Log that comes later waits for GoOn, and isn't acknowledged. Any goroutine may call f.
	Consumed(f func(lsn uint64))
	// GoOn ends what Consumed began: the primary was only silent, and the replica follows it again.
	GoOn()
	// Steps counts what the guest has executed: it grows while the replay gets on.
	Steps() uint64
	// GiveUp ends a replay that is stuck. Its end counts as a divergence.
	GiveUp()
	// Close says that no more of the log will come.
	Close()
	// Finish comes after Close. It waits for the end of the replay, and returns the guest as one that can go live. The error is why
	// the replay ended, or nil if all of the log is executed.
	Finish() (Live, error)
	// Halt destroys the guest, which has done nothing to the world.
	Halt()
}

// Leader is a guest whose log a secondary follows. Any goroutine may call its methods.
type Leader interface {
	// Ack notes what the secondary holds and has executed, and lets go of what may leave.
	Ack(received, verified uint64) error
	// Referred is what a disk's request has read that the log refers to.
	Referred(disk int, id uint64) ([]byte, bool)
}

// Promiser is a Leader whose log has promises. The link's goroutine calls it.
type Promiser interface {
	// Recalled takes the secondary's answer to the recall of one.
	Recalled(wire.Recalled)
}

// Live is a guest that executes by itself, or is about to. Before Run it stands still.
type Live interface {
	Leader

	// Reissue submits every disk request that was issued and isn't completed.
	Reissue()
	// Lead makes the guest the primary of a log that begins where it stands. Its effects wait for acknowledgements.
	Lead(log func(lsn uint64, batch []byte)) error
	// Run lets the guest run, with its network. ended is told why that ended, unless Halt or Yield did it.
	Run(ended func(error))

	// Gate says when effects may leave, and returns the length of the log at that moment.
	Gate(pair.GateMode) (lsn uint64, err error)
	// Begin describes the state that Seed would send.
	Begin() wire.SeedBegin
	// Seed sends the guest's state, and from there on its log. done is told how that ended. Any goroutine may call it.
	Seed(t *Transfer, done func(error))
	// EndLog ends the log, or the state transfer that comes before it.
	EndLog() error
	// Lag is how long ago the guest made the oldest of the log that its secondary hasn't executed.
	Lag() time.Duration

	// Pause lets the guest stand still. Then the log ends, once no disk request is under way and every effect has left, and still gets
	// its length. Any goroutine may call still.
	Pause(still func(lsn uint64)) error
	// Resume lets it go on.
	Resume() error
	// Yield makes the guest, which stands still, a replica. The other host's log begins at that point, and f acknowledges it.
	Yield(f *Follower) Replica

	// Halt ends the guest, and what it has asked the volume for as far as that is possible.
	Halt()
}

// Saver is a Live whose guest is told that a write is done before the volume has it.
type Saver interface {
	// Saved has f called once the volume has all that the guest was told of before the present log began: a secondary doesn't know of it.
	// Any goroutine may call f.
	Saved(f func())
}

// Stream is a connection to the peer's process, in order, until it breaks: a session.Conn. Any goroutine may call its
// methods. An error of Send says that it broke, which the link tells, too.
type Stream interface {
	Peer() wire.Hello
	Send(wire.Frame) error
	SendLog(lsn uint64, log []byte) error
	SendAck(received, verified uint64) error
	Close(reason string)
	Abort(error)
}

// Volume is the copy's session with the shared volume. Each method begins something, and done is told how it ended; any
// goroutine may call that.
type Volume interface {
	Arbitrate(op pair.Arbiter, done func(pair.ArbiterDone))
	// Fence shuts every other copy of the VM out.
	Fence(done func(error))
	// Register lets this copy write.
	Register(done func(error))
	// Regain finds out why a command of a live copy was refused, and lets it write again if it still may.
	Regain()
}

// Network is the way to the peer and to the VM's clients.
type Network interface {
	// Beat sends a message to the peer, over both paths.
	Beat(pair.Message)
	// Announce tells the network where the VM is.
	Announce()
}

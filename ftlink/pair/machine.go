package pair

import (
	"cmp"
	"errors"
	"fmt"
	"time"
)

// Level is the output rule's level.
type Level uint8

// The levels: what a secondary must have done with the log up to an effect
// before that effect may leave.
const (
	LevelVerified Level = iota // executed it, with equal fingerprints
	LevelReceived              // hold it
)

// Config is what a machine is told once. Zero durations and counts get the
// defaults that their comments name.
type Config struct {
	Self, Peer HostID
	VM         UUID
	Level      Level

	Heartbeat    time.Duration // between heartbeats; 50 ms
	SuspectAfter int           // heartbeats missed until the peer is suspected, but see Stall; 3
	Grace        time.Duration // how long a copy without state waits for one with state; 3 s
	LinkPatience time.Duration // how long a secondary without a log stream leaves the claim to a primary that is heard; 600 ms plus Stall
	Retry        time.Duration // until an arbiter operation or a fence is tried again; 100 ms
	VolumeCheck  time.Duration // between reads of the block; 1 s
	VolumeStale  time.Duration // without an answer, until the volume counts as lost; 3 s
	Reseed       time.Duration // after a secondary was lost, until the next seeding; 1 s
	ReseedMost   time.Duration // the same, when one after the other is lost at once; 1 min

	// Stall is how long the peer may stand still without being suspected, unless its death is
	// plain (see silenceLimit). The default is DefaultStall, or none if SuspectAfter is set.
	Stall time.Duration

	// PausePatience is how long a guest stands still for a switchover until that
	// is given up; 2 s.
	PausePatience time.Duration

	// MoveAgain is how long a VM whose host is drained stays after a switchover
	// was given up, until the next; 10 s.
	MoveAgain time.Duration

	// Queued has each seeding wait for the input Admit, so that a host can order those of its VMs.
	Queued bool

	// Counter says that the driver carries out Renew, ReadCounter and Lease. Only then does this copy let the peer start a VM that it runs alone,
	// and start one that the peer ran alone.
	Counter bool
	// Nobody is the Peer of a host that has no partner. Such a host needs no lease.
	Nobody HostID
	// Still and Lease are part of the protocol: no release may have a Lease that comes near the Still of its neighbour. What lies between the
	// two is for clocks that run at different speeds, and for a packet that is being sent.
	Still time.Duration // how long the counter has to stand still until the heir starts the VM; 10 s
	Lease time.Duration // how long effects may leave after the last sign of life that the heir can see; 8 s
	Renew time.Duration // between writes of the counter; 2 s
}

// DefaultStall is the default of Config.Stall.
const DefaultStall = 400 * time.Millisecond

// detourTime is how long the stream may take to leave a silent path. It needs up to 400 ms to
// notice the silence, and then makes a new connection.
const detourTime = 600 * time.Millisecond

func (c *Config) setDefaults() {
	if c.SuspectAfter == 0 {
		c.SuspectAfter, c.Stall = 3, cmp.Or(c.Stall, DefaultStall)
	}
	for _, d := range []struct {
		at  *time.Duration
		def time.Duration
	}{
		{&c.Heartbeat, 50 * time.Millisecond},
		{&c.Grace, 3 * time.Second},
		{&c.LinkPatience, detourTime},
		{&c.Retry, 100 * time.Millisecond},
		{&c.VolumeCheck, time.Second},
		{&c.VolumeStale, 3 * time.Second},
		{&c.Reseed, time.Second},
		{&c.ReseedMost, time.Minute},
		{&c.PausePatience, 2 * time.Second},
		{&c.MoveAgain, 10 * time.Second},
		{&c.Still, 10 * time.Second},
		{&c.Lease, 8 * time.Second},
		{&c.Renew, 2 * time.Second},
	} {
		if *d.at == 0 {
			*d.at = d.def
		}
	}
	if c.Stall > 0 { // A stall silences the stream's path too, and may come while that changes.
		c.LinkPatience = max(c.LinkPatience, c.Stall+max(detourTime, 4*c.Heartbeat))
	}
}

// Machine is one copy's side of the protocol. It isn't safe for concurrent
// use.
type Machine struct {
	cfg         Config
	incarnation uint64

	now       time.Duration
	started   bool // the first tick came
	startedAt time.Duration
	role      Role
	since     time.Duration // role was entered
	out       []Output
	tell      bool // a heartbeat is due at once
	beatAt    time.Duration

	block    Block // the newest that is known; Epoch 0: none
	blockAt  time.Duration
	newAt    time.Duration // the block was seen first
	backAt   time.Duration // the volume answered again after it was lost
	readAt   time.Duration // next regular read
	reading  uint64        // op of the read that a decision waits for, 0: none
	lost     bool          // the volume, as last told to people
	trouble  error         // why the volume couldn't be used, last time
	pending  *swap
	ops      uint64
	nonces   uint32
	seeds    uint64
	sequence uint64

	polling  uint64        // op of the newest read, until it is answered
	swapping uint64        // op of the swap under way, also of one from before a halt
	learned  uint64        // the last op that was issued before block was learned
	durable  uint64        // epoch of the last block that this copy has won
	agreed   uint64        // the newest epoch that the peer has acted on, on this copy's volume
	askedAt  time.Duration // when the last operation was issued
	busyAt   time.Duration // when the volume last showed that it is only slow
	probe    probe
	witness  witness

	peer    peerView
	link    bool
	linkInc uint64 // incarnation at the stream's other end
	via     Path   // that the stream takes, or the last one took
	viaAt   time.Duration
	torn    bool // the stream that carries the present seeding broke
	tornAt  time.Duration

	seed     Seed          // present or last seeding, either side
	seedPeer uint64        // live: incarnation of the seeded copy
	seedHold time.Duration // no seeding before
	seedWait time.Duration // that the last loss of a secondary led to
	busy     backoff
	gatedAt  uint64 // Gating: LSN that the secondary has to reach
	gated    bool
	progress Progress // secondary: own; live: the secondary's

	final    bool // Consuming: the primary is gone for good
	boot     bool // Starting, Fencing: there is no state, boot from disk
	fenceAt  time.Duration
	fencing  bool   // a Fence is under way
	unfenced string // why the last one failed, as told to people
	doubt    bool   // Alone: the block may have been given to the other host

	lease lease // of the block that this copy owns
	vigil vigil // over a block that the peer owns

	// Of a switchover; see switchover.go.
	pausing     uint64 // Pausing: op of the Pause
	paused      bool   // Pausing: the guest stands still, at the log's end
	logEnd      uint64 // and that is the log's length
	former      Seed   // the seeding before the switchover that began the present one
	successor   uint64 // secondary: counter of the seeding that a switchover would begin; 0: none
	ready       bool   // secondary: may write to the volume
	registering uint64 // secondary: op of the Register under way, 0: none
	registerAt  time.Duration
	called      bool // secondary: the primary says that it has yielded
	lookAt      time.Duration

	drained      bool          // this host is to have no copy
	switchoverAt time.Duration // drained: no switchover before
	idle         bool          // drained: people were told that the VM isn't started here

	unprotected bool // the VM is to run without a secondary
	parked      bool // the host shuts down; see park.go

	reannounce bool // live: the former primary may have sent since Announce

	wantStart bool
	wantStop  cause         // why the VM is to stop; none: it isn't
	anew      bool          // Stopping, or about to be: the VM starts again, after a reset or when parked
	keepsSeed bool          // Stopping: the secondary still follows
	hold      time.Duration // Standby: no cold start before
}

// New returns a machine in role Standby. incarnation is a number that no other
// process of either host uses or ever used, such as 64 random bits.
func New(cfg Config, incarnation uint64) (*Machine, error) {
	switch {
	case cfg.Self == 0 || cfg.Peer == 0 || cfg.Self == cfg.Peer:
		return nil, fmt.Errorf("pair: hosts %v and %v: need two different ones", cfg.Self, cfg.Peer)
	case incarnation == 0:
		return nil, errors.New("pair: incarnation 0 is reserved")
	case cfg.VM == UUID{}:
		return nil, errors.New("pair: the VM has no UUID")
	}
	cfg.setDefaults()
	return &Machine{cfg: cfg, incarnation: incarnation, role: Standby, via: Direct}, nil
}

// Role is the machine's role.
func (m *Machine) Role() Role { return m.role }

// Block is the newest arbiter block that the machine knows; Epoch 0: none yet.
func (m *Machine) Block() Block { return m.block }

// DurableEpoch is an epoch that the block has reached for good: this copy or its peer has won it. A
// read that begins later and finds an earlier one shows that the volume has gone back in time.
func (m *Machine) DurableEpoch() uint64 { return max(m.durable, m.agreed) }

// CurrentSeed is the present or last seeding.
func (m *Machine) CurrentSeed() Seed { return m.seed }

// Protected says that the death of either host loses nothing, and that the
// other one can go on by itself.
func (m *Machine) Protected() bool {
	switch m.role {
	case Primary, Pausing, Yielding:
		return !m.peer.msg.VolumeLost
	}
	return false
}

// Step takes one input and returns what is to be done, in order. Inputs
// before the first Tick, and those that don't fit the role, change nothing
// but what the package comment says.
func (m *Machine) Step(in Input) []Output {
	m.out = nil
	if t, ok := in.(Tick); ok {
		m.tick(t.Now)
	} else if m.started {
		m.input(in)
	}
	if m.started {
		for range roles { // a step crosses few roles; the bound is for bugs
			if !m.advance() {
				break
			}
		}
		if m.tell {
			m.beat()
		}
	}
	out := m.out
	m.out = nil
	return out
}

func (m *Machine) input(in Input) {
	switch in := in.(type) {
	case Received:
		m.receive(in)
	case LinkUp:
		m.link, m.linkInc = true, in.Incarnation
		if m.peer.msg.Incarnation != in.Incarnation {
			m.peer = peerView{heard: m.peer.heard}
		}
	case LinkVia:
		m.linkVia(in.Path)
	case LinkDown:
		m.dropLink()
	case CarrierLost:
		m.peer.unplugged = true
	case VolumeBusy:
		if m.awaitsVolume() && m.now-m.askedAt >= m.cfg.VolumeCheck/2 {
			m.busyAt = m.now
		}
	case ArbiterDone:
		m.arbiterDone(in)
	case FenceDone:
		m.fenceDone(in.Err)
	case Renewed:
		m.renewed(in)
	case Counted:
		m.counted(in)
	case Admit:
		if m.AwaitsTurn() {
			m.startSeed()
		}
	case SeedBegin:
		m.seedBegin(in.Seed)
	case Seeded:
		m.seeded(in.Seed)
	case Gated:
		if m.role == Gating && !m.gated {
			m.gated, m.gatedAt = true, in.LSN
		}
	case Progress:
		if in.Seed != m.seed {
			return // it was on its way when a switchover or another seeding began
		}
		m.progress.Received = max(m.progress.Received, in.Received)
		m.progress.Verified = max(m.progress.Verified, in.Verified)
	case Consumed:
		if m.role == Consuming {
			m.claim(cause{code: ReasonLogExecuted})
		}
	case Registered:
		m.registered(in)
	case Paused:
		m.pausedAt(in)
	case Faulted:
		m.fault(in.Fault)
	case Command:
		m.command(in.Verb)
	}
}

func (m *Machine) tick(now time.Duration) {
	if !m.started {
		m.started, m.now, m.since, m.startedAt = true, now, now, now
		m.readAt, m.beatAt = now, now
		m.event(AboutRole, ReasonWaitsForPeer, cause{})
	}
	// A machine that slept can't know who was silent meanwhile: of the time
	// between two ticks, no more than a heartbeat counts as anybody's silence.
	if late := now - m.now - m.cfg.Heartbeat; late > 0 {
		m.peer.heard += late
		for i := range m.peer.pathHeard {
			m.peer.pathHeard[i] += late
		}
		m.blockAt += late
	}
	m.now = max(m.now, now)
	if m.now >= m.beatAt {
		m.tell = true
	}
	m.keepLease()
	m.watchOwner()
	m.retry()
	m.poll()
	m.checkVolume()
}

// advance makes at most one transition that the present facts ask for, and
// says whether it did.
func (m *Machine) advance() bool {
	switch m.role {
	case Standby:
		return m.advanceStandby()
	case Fencing:
		return m.leaseAnew()
	case Receiving, Secondary, Diverged, Consuming, Claiming:
		return m.advanceSecondary()
	case Alone, Seeding, Gating, Pairing, Primary, Resolving, Pausing, Yielding, Stopping:
		return m.advanceLive()
	}
	return false
}

func (m *Machine) emit(o Output) { m.out = append(m.out, o) }

// halt destroys the local copy and goes back to Standby.
func (m *Machine) halt(k Kind, r Reason, why cause, values ...any) {
	if m.role.Live() {
		m.emit(Gate{GateClosed})
	}
	m.endSeed()
	m.emit(Halt{})
	m.pending, m.reading = nil, 0
	m.final, m.boot, m.fencing, m.doubt, m.gated = false, false, false, false, false
	m.unfenced, m.anew = "", false
	m.lease.until, m.lease.over, m.lease.wasted, m.lease.heirAt = 0, false, 0, 0
	if !m.role.takesOver() { // else the VM may be about to start again by itself
		m.wantStop = cause{}
	}
	m.withdrawSuccessor()
	m.change(k, Standby, r, why, values...)
	m.read()
}

// endSeed ends the present seeding, if there is one.
func (m *Machine) endSeed() {
	if m.role.seeded() || m.keepsSeed {
		m.emit(EndSeed{m.seed})
		m.progress, m.keepsSeed = Progress{}, false
		m.dropLink()
	}
}

func (m *Machine) dropLink() {
	m.link = false
	if !m.torn {
		m.torn, m.tornAt = true, m.now
	}
}

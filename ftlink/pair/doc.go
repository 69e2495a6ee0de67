// Package pair decides which of two hosts runs a VM: one pure state machine
// per VM and host, made so that the death of either host loses nothing and no
// two copies of the VM ever speak to the world.
//
// # Place
//
// Each copy of a VM has a Machine. hvd/driver gives it inputs and carries out its
// outputs, for real VMs (hvd/vmproc) and for simulated ones (hvd/sim). ftlink/arbiter
// carries out the operations on the arbiter block. This package imports ftlink/wire.
//
// # Roles
//
//	          own block, start,       won              fenced
//	          nobody has state
//	Standby -------------------> Starting --> Fencing -------> Alone
//	   |                                                         ^
//	   | SeedBegin            +-- the primary is heard again --+ | (boot, or go
//	   v                      v                                | |  live)
//	Receiving --Seeded--> Secondary --the primary is gone--> Consuming
//	                          |                                | Consumed
//	                          | diverged                       v
//	                          +--------> Diverged --gone--> Claiming --won--> Fencing
//
//	Alone --a standby is there--> Seeding --it holds all--> Gating
//	  ^                                |                      | it knows all that left
//	  +-- it is lost, or not wanted ---+----------------------+--> Pairing
//	  |                                                               | written
//	  +--won-- Resolving <--the secondary is lost,- Primary <---------+
//	                         or not wanted
//
//	Primary --switchover--> Pausing --all is executed there--> Yielding --won--> Secondary
//	   ^                       | given up                      (the former primary)
//	   +-----------------------+
//	   +--the block gives it the VM-- Secondary                (the former secondary)
//
//	any live role --stop, shutdown--> Stopping --won--> Standby
//	any role --crashed, or the block is lost--> Standby
//
// # Invariants
//
//	I1  Who runs alone owns the block: effects leave at once only after this
//	    copy won SOLO and while nobody can have taken it away: until its lease
//	    ends (lease.go). Its heir asks for the block only after that (heir.go).
//	I2  PAIR is written only once the secondary can explain everything that
//	    has left. Gate{GateAcked} comes first; Gated says how long the log was
//	    then; the swap waits until the secondary is that far.
//	I3  While the block may say PAIR, effects wait for acknowledgements: from
//	    before the swap to PAIR until after the swap back to SOLO.
//	I4  A secondary swaps only from PAIR with itself as secondary and the very
//	    seeding that it holds; never from SOLO.
//	I5  A secondary that asks for the block acknowledges nothing more (Seal),
//	    and has executed all that it acknowledged (Consumed).
//	I6  When a copy takes over after a failure, or boots, nothing of the guest's
//	    reaches the disk or the network before the other host is fenced. A primary
//	    that goes on alone fences nobody: its secondary has no write under way.
//	I7  A swap whose outcome is unknown is asked for again, unchanged, until it
//	    is known, and no other is begun. That the old block is still there
//	    proves nothing: the command may be on its way. Once any swap took
//	    place, every older command miscompares, because no block comes back.
//	    Nor does a read that finds the new block: only the swap makes it durable.
//	I8  Suspicion changes no role by itself: a primary goes on (its effects
//	    wait), a secondary executes what it has; the block decides.
//	I9  A switchover writes PAIR with the roles exchanged only when the guest
//	    stands still at the log's end, nothing of it is under way, the secondary
//	    has executed all of the log, and may write to the volume already.
//
// # Every role and input
//
// What each input does in each role, at level verified. A role's code: it goes there;
// "*": it stays, and puts something out; ".": nothing. A test keeps the table true;
// testdata/matrix has the outputs as well. Inputs are shown as they come where
// a role expects them; "peer is" is a message of the peer in that role.
//
//	Sb St Re Se Di Co Cl Fe So Sd Ga Pg Pr Rs Pa Yi Sp  input
//	 .  . Sb Co Cl  .  .  .  . So So  . Rs  . Rs  .  .  silence of 200 ms
//	 .  .  .  .  .  .  .  .  .  .  .  .  .  .  .  .  .  LinkUp{48869}
//	 .  .  .  .  .  .  .  .  .  .  .  .  .  .  .  .  .  LinkVia{management}
//	 .  . Sb  .  .  .  .  .  . So So  . Rs  . Rs  .  .  LinkDown{}
//	 .  . Sb Co Cl  .  .  .  . So So  . Rs  . Rs  .  .  LinkUp of a new process
//	 . Fe  .  .  .  .  .  .  .  .  . Pr  . So  . Se Sb  answer: swapped
//	 .  .  .  .  .  .  .  .  .  .  .  .  .  .  .  .  .  answer: unknown
//	 . Sb  .  .  .  . Sb Sb Sb Sb Sb Sb Sb Sb Sb Sb Sb  answer: SOLO of the peer
//	 . Sb  .  .  .  .  * Sb Sb St Sb Sb Sb Sb Sb Sb Sb  answer: PAIR of this seeding
//	 .  .  .  .  .  .  . So  .  .  .  .  .  .  .  .  .  FenceDone{<nil>}
//	 .  .  .  .  .  .  .  .  .  .  .  .  .  .  .  .  .  FenceDone{failed}
//	Re  * Sb  *  *  *  *  *  * So So  * Rs  * Rs  *  *  SeedBegin{bee5.2}
//	 .  . Se  .  .  .  .  .  .  .  .  .  .  .  .  .  .  Seeded{bee5.1}
//	 .  .  .  .  .  .  .  .  .  . Pg  .  .  .  .  .  .  Gated{100}
//	 .  .  .  .  .  .  .  .  .  .  .  .  .  .  .  .  .  Gated{200}
//	 .  .  .  .  .  .  .  .  .  .  .  .  .  .  .  .  .  Progress{5e1f.1 300 300}
//	 .  .  .  .  . Cl  .  .  .  .  .  .  .  .  .  .  .  Consumed{100}
//	 .  .  .  .  .  .  .  .  .  .  .  .  .  .  .  .  .  Registered
//	 .  .  .  .  .  .  .  .  .  .  .  .  .  . Yi  .  .  Paused at 100
//	 .  .  .  .  .  .  .  .  .  .  .  .  .  .  .  .  .  Paused at 200
//	 . Sb  . Pr Sb Rs  * Sb Sb St Sb Sb Sb Sb Sb Sb Sb  answer: PAIR given to this copy
//	 .  . Sb Co Cl  .  .  *  * So So  . Rs  . Rs  .  .  9 s without a write of the counter
//	 .  . Sb Co Cl  .  .  .  . So So  . Rs  . Rs  .  .  20 s with writes of the counter
//	 .  . Sb Co Cl  .  .  *  * So So  . Rs  . Rs  .  .  20 s in which the peer's counter moves
//	St  . St Co Cl  .  .  *  * So So  . Rs  . Rs  .  .  20 s in which the peer's counter stands
//	 .  . Sb Sb Sb Sb Sb Sb Sb Sb Sb Sb Sb Sb Sb Sb Sb  Faulted{the copy crashed}
//	 .  . Sb Di  . Cl  .  .  .  .  .  .  .  .  .  .  .  Faulted{the secondary's execution diverged}
//	 .  .  .  .  .  .  .  . Sp Sp Sp  . Sp  . Sp  .  .  Faulted{the guest switched itself off}
//	 .  . Sb  .  .  .  .  .  . So So  . Rs  . Rs  .  .  Faulted{the state transfer failed}
//	 .  .  .  .  .  .  .  .  . So So  . Rs  . Rs  .  .  Faulted{the secondary is too far behind}
//	 .  .  .  .  .  .  .  .  * So So  .  .  .  .  .  .  Faulted{the volume refused a write}
//	 .  .  .  .  .  .  .  . Sp Sp Sp  . Sp  . Sp  .  .  Faulted{the guest can't be booted from its disk}
//	 .  .  .  .  .  .  .  . Sp Sp Sp  . Sp  . Sp  .  .  Faulted{the guest asked for a reset}
//	St  .  .  .  .  .  .  .  .  .  .  .  .  .  .  .  .  Command start
//	 *  .  .  .  .  .  .  . Sp Sp Sp  . Sp  . Sp  .  .  Command stop
//	St  .  .  .  .  .  .  .  .  .  .  .  .  .  .  .  .  Command force
//	 .  .  .  .  .  .  .  .  .  .  .  . Pa  .  .  .  .  Command switchover
//	 .  .  .  .  .  .  .  .  .  .  .  . Sb  .  .  .  .  Command test-failover
//	 .  .  .  .  .  .  .  .  .  .  .  . Pa  .  .  .  .  Command drain
//	 .  .  .  .  .  .  .  .  .  .  .  .  .  .  .  .  .  Command undrain
//	 .  .  .  .  .  .  .  .  . So So  . Rs  .  .  .  .  Command unprotect
//	 .  .  .  .  .  .  .  .  .  .  .  .  .  .  .  .  .  Command protect
//	 .  . Sb Co Cl  .  .  .  *  . So  . Rs  . Rs  .  .  peer is standby
//	 .  .  .  .  . Se  .  .  . Ga  .  .  .  .  .  .  .  peer is secondary
//	 .  .  .  .  . Se  .  .  . So So  . Rs  . Rs  .  .  peer is diverged
//	 .  .  .  .  . Se  .  .  .  . So  . Rs  . Rs  .  .  peer is claiming
//	 .  . Sb Sb Sb Sb Sb  .  .  . So  . Rs  . Rs  .  .  peer is solo
//	 .  .  .  .  . Se  .  .  .  . So  . Rs  . Rs  .  .  peer is primary
//	 .  .  .  *  . Se  .  .  .  . So  . Rs  . Rs  .  .  peer is pausing
//	 .  .  .  *  . Se  .  .  .  . So  . Rs  . Rs  .  .  peer is yielding
//	 .  . Sb Sb Sb Sb Sb  .  * So So  . Rs  . Rs  .  .  peer owns a later epoch
//
// # Why it is safe
//
// Effects that left a pair are in the log that the secondary acknowledged (I3),
// or were explained when PAIR was written (I2). A secondary that wins has
// executed all of it (I5) and its primary can't win any more, nor get anything
// acknowledged; what the primary lets go late was acknowledged, so it is known,
// and its writes are fenced (I6). A primary that wins goes on from its own
// state. A copy that has no state starts the VM from its disk, only when the
// block is its own, or says PAIR with it and no copy with state was heard for
// Config.Grace; then the fence comes first as well. A host that was replaced isn't
// in that block: it hears neither of the two that are, and would fence one only.
// It also starts a VM that its peer ran alone, if that block names it as the heir and
// the peer has shown no life for Config.Still.
//
// When a switchover writes its block, both copies are in the same state (I9): the
// one that the block gives the VM leads a log that begins there, and the other one
// is the secondary of it, with no state transfer. Either may turn that PAIR into
// SOLO like any other. The one that leads registers before, not after: once the
// block is written, the other may win and fence it, and what is fenced must stay
// so. It takes no fence of its own, for there is nothing to be fenced. Should it
// sleep between its read of the block and what it does then, it may take over by a
// block that the other one has replaced. Nothing acknowledges what it does, so
// nothing of it leaves but its announcement, and the live one announces again.
//
// # The driver
//
// A machine only decides. A driver gives it an Input for each thing that happens, and carries out the
// Output that Step returns: hvd/driver does. What has to happen before what stands on the type or the
// field that it is about, in input.go and output.go. Whoever writes another driver begins with Input,
// Output, StartSeed, Consume, Pause and Halt.
//
// # What moves each role
//
// Not listed: an input that doesn't fit the role, which changes nothing. The
// file testdata/matrix has the outputs, for each role and input.
//
//	Standby    SeedBegin: Receiving. Block SOLO(self): Starting. Block SOLO(peer)
//	           with this host as the heir: Starting, when no copy with state was
//	           heard and the counter has stood for Still. Block PAIR:
//	           Starting at once if the peer is heard to hold nothing, after
//	           Grace of silence if it isn't heard. Block FREE: Starting after
//	           Start. ForceStart: Starting, from any block, unless the peer is
//	           heard to hold state. After a crash, no start for Grace. Block PAIR
//	           of which nobody has state, as after a reset: Starting at once if it
//	           is the owner, or that is drained; else after three Graces, if that is
//	           silent or without the volume. Stop, where the VM would be started again
//	           by itself: Starting, and what is won is given up again, with no boot.
//	Starting   won: Fencing. Not won: Standby. Unknown: the swap again.
//	           A seeding is refused.
//	Receiving  Seeded: Secondary. Stream broken, primary silent or restarted,
//	           another seeding, fault: Halt, Standby.
//	Secondary  Primary silent: Consuming. Primary restarted or halted its copy,
//	           stream broken or its path silent for long although the
//	           primary is heard (its turn comes first), primary without the
//	           volume after a flush here (probe.go): Consuming, for good. So does one
//	           that was given the VM and doesn't take it. Primary went on alone:
//	           Halt, Standby. Diverged: Diverged. Block PAIR with this copy as
//	           owner and the seeding that it named as its successor: TakeOver,
//	           Reissue, GoLive, Announce; Primary.
//	Diverged   Primary went on alone: Halt, Standby. Primary gone: Claiming at
//	           level verified (nothing left that wasn't verified), else Halt,
//	           Standby, and so a start from the disk after Grace.
//	Consuming  Primary heard again, not for good: Secondary. Consumed:
//	           Claiming. Diverged: as in Diverged. Given the VM: as in Secondary.
//	           A Stop, here and in Claiming, waits until the VM is this copy's.
//	Claiming   Reads the block. PAIR with this seeding, or given the VM: swaps to
//	           SOLO; anything else: Halt, Standby. Left only by an answer, or when the primary
//	           says that it won.
//	Fencing    FenceDone: boot, or reissue and go live; announce; Alone. Stopping
//	           instead of a boot, if a user wants the VM off. Error: the fence again.
//	           The lease ends: the block is swapped anew, and the fence comes again.
//	Alone      A standby with the volume and a stream: Seeding, unless the VM is
//	           to run unprotected; with Config.Queued, only on Admit. Peer says that
//	           it owns a later epoch, or a write was refused: the gate is
//	           closed until the block is read; then Halt, or as before. The lease
//	           ends, here or in Seeding or Gating: Alone, and the gate is closed
//	           until the block is swapped anew.
//	Seeding    Peer holds all: Gating. Peer lost, fault, Unprotect: EndSeed, Alone.
//	Gating     Peer is as far as the gate: Pairing. Peer lost, Unprotect: as in Seeding,
//	           and the gate opens: the block never said PAIR.
//	Pairing    Swap done: Primary, whatever became of the peer meanwhile.
//	Primary    Secondary silent, restarted, halted, diverged, claiming, too
//	           slow, or its stream broken: Resolving; Unprotect too. Switchover: Pause,
//	           Pausing. TestFailover: Halt, Standby.
//	Pausing    Paused, secondary as far and ready: Yielding. Secondary lost as in
//	           Primary: Resume, Resolving. A volume lost, or not in
//	           PausePatience: Resume, Primary.
//	Yielding   Won: Yield, Secondary of the other host's seeding. Not won: Halt,
//	           Standby. Left only by an answer.
//	Resolving  Won: gate open, Alone. Not won: Halt, Standby.
//	Stopping   Won: Halt, Standby, block FREE; after a reset of the guest's, PAIR
//	           of which nobody has state. Not won: Halt, Standby; the
//	           other copy stops by itself if the guest did. A user's stop keeps
//	           the secondary until then, unless the volume is lost.
//
// A host that is drained takes no seeding and starts nothing by itself. Its live
// copies are seeded to the other host, and leave by a switchover; its secondaries ask, by
// their messages, to be dropped, which costs nothing that the primary has.
//
// A copy whose host shuts down is parked: it starts nothing, and a guest that powers off is to
// run again, as after a reset (park.go).
//
// A VM that is to run unprotected is known as such to both hosts. Its live copy drops
// the secondary as if that were lost, and its effects wait until the block says SOLO:
// until then the secondary may win. Other roles only remember it, also over a
// switchover, and whoever is live acts on it. Protect ends that; a standby is seeded.
//
// A live copy halts whenever it learns of a block with a later epoch that it
// didn't write. The block is read each Config.VolumeCheck in every role.
package pair

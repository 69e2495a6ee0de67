// Package sim is a seeded world of two hosts: the driver that ships (hvd/driver), with the protocol, recorder, replayer, output gate,
// arbiter and registrations, around simulated guests, links, clocks and a volume, under random faults. One seed is one history, so a
// seed is a bug report.
//
// # Place
//
// Tests only: Run(seed, Options) plays one history and returns what broke, and Shrink finds fewer faults that are enough for it.
//
// # The world
//
//	clients --- network --- host a  == direct link, management network ==  host b --- network
//	                          |                                              |
//	                          +----------------- volume ---------------------+
//
// Each host runs at most one process for the VM, which ends when its live copy is halted, and the next one starts. A process gives the
// driver what is simulated: engine.go, replay.go and disk.go are the guest's engine, network.go has the streams, session.go the session
// with the volume, and process.go the rest. Events happen one after the other at simulated times; nothing waits.
//
// Faults come for a while: processes and hosts die and restart, freeze and
// thaw; paths lose, delay, reorder, break in one direction or both, and the log takes the other one; the volume stalls,
// fails reads and writes, some of which it tears, loses replies, or can't be reached by
// one or both; executions diverge. A user has the VM change hosts or run unprotected
// meanwhile. Then all is repaired, and the pair has to be protected again.
//
// A VM runs in lockstep, or is protected by checkpoints (Options.Kind, checkpoints.go). The second
// kind has the real rule, encoder and decoder, and meets the same faults and checks. Its guest
// can't be replayed, and a checkpoint is damaged where an execution would diverge.
//
// With Options.Silicon, guests are also stopped at points between exits. A secondary's counter may be late, and its memory may differ where no
// comparison looks (silicon.go).
//
// With Options.Shutdowns, one host or both are shut down with their guest meanwhile (shutdown.go).
// With Options.Rollbacks, the volume goes back to an earlier state (rollback.go).
// With Options.Mirror, a host that dies or freezes may take the volume's server with it, and
// small epochs are written with FUA instead of a sync.
//
// Outages (outage.go) meet the host that runs the VM, mostly alone: it dies, freezes or hangs, or loses its partner, one way or both, and the
// volume; or everything loses power, and returns in any order. Each host's clock is right, or 1 % fast or slow. In one of ten worlds one host knows no counter.
// Most histories last for 16 s, and the protocol waits a fifth as long as the product's. With Options.Long they last for minutes, with the product's times.
//
// The volume's server restarts, at any time or right behind a swap of the arbiter block.
// That ends all sessions with their commands. It may forget who is registered, and lose
// with its power what wasn't synced: each block for itself. The hosts log in again, and
// hvd/registrant decides who may write. It waits for the volume between its steps, and
// anything may happen meanwhile.
//
// The guest is told that a write and the flush behind it are done when it makes them. The real writecache.Outlet holds back its answers to clients, and what
// it wrote. In one of five worlds the secondary's host is of the release before, whose disks answer when a request is done: there a write is
// done when it is synced.
//
// Hosts are let in and fenced by the real iscsi.Registrant. Each of its commands takes its
// time, can get lost, and is carried out before or after others. What the volume has taken
// is written later, also if its host was fenced meanwhile. Each world has a target of one
// kind (ways): Linux's, or one that keeps sessions apart, as SCST does; some let hosts in
// by one name only. A host's daemon imports disks now and then: by a session of its own,
// which may hold the reservation.
//
// Linux's target works on several COMPARE AND WRITEs at a time once it has refused one, until it restarts. So sessions ask
// before each whether it can succeed, by the real code. A swap that the network holds up until its host is fenced is refused
// all the same. That happens in few histories. A third of such targets start in that state. Then both
// hosts' swaps may succeed, and an ORDERED command waits only for the read half of each. A login
// waits for the write half, so by hvd/registrant only the last writer acts upon its block.
//
// Flushes fail and drop their data, or take longer than a lease lasts (flush.go). In half of all
// worlds the hosts outlast stalls; in the others they suspect each other after three heartbeats.
// Guests outrun state transfers (busy.go), and hosts lose their network's carrier (cable.go).
//
// A disk error is an input, with a position in the log, so both copies see it there:
// the guest makes the request again. A write that was torn changes one of the two
// copies that the guest keeps of a record, and a guest that boots takes the newer one.
//
// Each fault and each command is a Step. What it does is drawn from a source of its
// own, and when it comes from one that no other draws from. So a step can be left
// out, and the others stay what they were.
//
// # What is checked, at each event that could break it
//
//	at most one live copy's effects   checkGates: at most one gate lets everything out. checkLeaves: what
//	reach anyone                      leaves is the live copy's, or known to the secondary that replaced it
//	each released effect is explained checkGoLive: whatever has left is part of the history of the copy that
//	by the survivor's log             goes live. checkLeaves: what a former primary still lets go, too
//	acknowledged writes are never     checkAcked: a reply that a client got is on the disk that a guest boots
//	lost                              from, and in the state of each copy that goes live. checkClients: there
//	                                  is an order of all that clients did which explains what they were told
//	                                  (porcupine)
//	with the volume in reach of a     watch: a current copy goes on within takeoverBound. checkEnd: in the
//	current copy, the VM runs again   repaired world the VM runs protected and serves all clients
//	a VM that ran alone comes back,   couldStart: a host with the volume starts it within a bound. checkInherits:
//	and is never taken from a host    the owner's lease has ended, it couldn't show that it lives, and it
//	that lives                        knows the counter. engine.say: it answers no client any more
//	a fenced host's writes never land volume.write: no fence is over by which its registration ended.
//	                                  checkLanding: it is the live guest's, and takes nothing back
//	the volume's server lives         volume.abort: Linux's target ends when a command is aborted during a
//	                                  COMPARE AND WRITE of any session
//	epochs only grow                  checkBlock: each change of the block adds one, unless the target's fault lets both hosts win. checkMachine: no role
//	                                  machine goes back
//	nothing half seeded, or older     checkGoLive: what goes live was whole, of the present boot, explains all
//	than the last effect, goes live   that left, and has read what its primary read (otherBytes: while they
//	                                  are a pair)
//	no effect of a divergent          checkVerified: what leaves by an acknowledgement at level verified, the
//	execution leaves                  secondary has made, too
//	a checkpoint counts whole or not  followCheckpoints: the secondary's memory is the primary's
//	at all                            at the last whole one
//	checkpoints lose nothing          checkCarried: each write that the guest was told is done is
//	                                  in the secondary's cache or on the disk. checkHandedOver: a
//	                                  switchover moves all of the guest
//	the guest's time never goes back  deliverInputs, for checkpoints
//	what a user wants                 checkBlock: the VM is off only when a user stopped it where it ran.
//	                                  note: no host that knows that a user wants no secondary makes one.
//	                                  checkUnprotected: one that is there is dropped
//
// TestMutations breaks the rules that these invariants rest on, one at a time, and wants
// each found. Options has histories that measure instead: failovers, the delay of effects,
// a slow secondary. TestNoFalseFailovers plays heartbeats only, for hours.
package sim

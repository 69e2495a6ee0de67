package sim

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/duet-ft/duet/ftlink/arbiter"
	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/lockstep"
)

// For how long faults come, and for how long the repaired world runs then; in most histories, and with Options.Long.
const (
	faultTime, longFaultTime   = 9 * time.Second, 5 * time.Minute
	repairTime, longRepairTime = 7 * time.Second, 30 * time.Second
)

var vmID = pair.UUID{0xd0, 0xe7}

// Kind is how a VM is protected.
type Kind uint8

// The kinds of VM.
const (
	Lockstep Kind = iota
	Checkpoints
	EitherKind // drawn from the seed: Checkpoints for one in four, as their histories cost more
)

// Options say how a history is played.
type Options struct {
	Trace io.Writer // what happens, one line each; nil: nothing is written

	// Kind is the VM's. Speed and Silicon are for Lockstep only.
	Kind Kind

	// OneAtATime lets the next fault come only when the last is repaired and the
	// VM is protected. Then the guest has to survive all of them.
	OneAtATime bool

	// Long has the protocol wait for as long as the product does, and outages last for minutes.
	Long bool

	// Deaths has only the live copy's host die, and only a protected one, in a world in
	// which nothing is slow.
	Deaths bool

	// Link is the time that every message between the hosts takes, exactly, while
	// executing the log takes none; 0: both are drawn.
	Link time.Duration

	// Journal is how often the guest writes and flushes once more, one after the other, before it answers a client's write: as a file system does.
	Journal int

	// Speed has the guest work all the time, and its secondary do so at this part of the
	// primary's speed; 0: a guest waits for its clients, and work takes no time.
	Speed float64

	// Silicon adds what real processors do, and emulated ones don't; see silicon.go.
	Silicon bool

	// Shutdowns has hosts shut down, too; see shutdown.go.
	Shutdowns bool

	// Mirror has the volume on the hosts' own disks: see World.loseLeader. It honours FUA.
	Mirror bool

	// Rollbacks has the volume go back to an earlier state once; see rollback.go.
	Rollbacks bool

	// Tell is told of each event of the hosts' role machines; nil: nobody is.
	Tell func(host int, e pair.Event)

	// Keep are the only steps that take place; nil: all do. Vary is another draw of
	// everything else, delays for instance. Story has the steps told.
	Keep  []Step
	Vary  uint64
	Story bool

	bugs      bugs
	noCounter bool // neither host knows the counter, the clocks are right, and there are no outages
}

// bugs are mistakes in what surrounds the role machine, to prove that the
// checks find them.
type bugs struct {
	ackBeforeReceipt bool // the primary counts the log as held once it is sent
	noReadBack       bool // an arbiter error counts as success
	fenceAfterLive   bool // the fence is said to be done and comes later
	gateBeforeSolo   bool // a primary lets effects go when it asks for the block
	promoteHalf      bool // the first piece of a seeding counts as all of it
	noBarrier        bool // what left before the gate was set is forgotten
	ackAfterSeal     bool // a secondary that asks for the block goes on acknowledging
	forgetPending    bool // pending disk requests aren't reissued
	fenceKeepsTasks  bool // the fence doesn't wait for what is on its way
	fenceAborts      bool // ... but aborts it, whatever the target is
	fenceResets      bool // ... or resets the unit
	fenceUnheld      bool // the fence doesn't look whether there is a reservation
	holderLeaves     bool // who has the reservation leaves, and takes it along
	oneName          bool // a host's daemon and VM have one initiator name, and a fence doesn't end the session
	oustsNobody      bool // ... doesn't end it where they have to have one name
	keepSession      bool // a halted guest's disk requests may still take effect
	blindSwap        bool // COMPARE AND WRITE doesn't compare
	refRaced         bool // a read is a reference although a write to it was pending
	refUngated       bool // ... although effects leave at once
	ackUnheld        bool // the log counts as received without what it refers to
	pauseWithTasks   bool // a switchover doesn't wait for disk requests under way
	pauseUnexecuted  bool // a switchover doesn't wait for the last of the log
	runOn            bool // the guest runs on when the block is asked for
	readsAtOnce      bool // answers to reads don't wait in the gate, for they change nothing
	neverRegistered  bool // a secondary that takes over may not write, and doesn't ask why
	neverRejoins     bool // a live copy logs in again, and isn't registered
	joinsBlindly     bool // ... is registered, and doesn't ask the block whether it may be
	actsEarly        bool // a block that is read counts before it is synced
	neverSyncs       bool // what is synced isn't
	vouchesOn        bool // heartbeats go on though the loop hangs for long
	outlivesHalt     bool // a process goes on whose live copy was halted
	dropsEarly       bool // log that comes before a copy knows that it follows is forgotten
	logFirst         bool // the log doesn't wait for the state that it begins from
	ackUnlimited     bool // a secondary acknowledges log that it leaves out when it takes over
	neverGoesOn      bool // ... doesn't follow any more when its primary was only silent
	openUnprotected  bool // effects leave at once when a user wants no secondary
	neverConsumed    bool // a secondary never says that it has executed what it has
	missedCounts     bool // a secondary that has missed a point says that it has executed what it holds
	ackUnexecuted    bool // a secondary says that it has executed what it holds
	errorUnlogged    bool // the log says that a disk request that failed has not
	forgetsUser      bool // a new process isn't told that a user wants no secondary
	hidesLoss        bool // a primary that gives the VM away doesn't tell that it lost the volume
	firstWins        bool // a host that wins the block trusts an ORDERED command to wait for the other one's swap
	progressOfBefore bool // how far a secondary was in the log before counts for the present one
	saysEarly        bool // an answer doesn't wait for the flush before it
	flushOvertakes   bool // the volume syncs before it has what was written before
	readsOld         bool // a read doesn't see what waits for the volume
	resumesBlindly   bool // a copy that goes live writes all that it has, whatever the volume has
	trustsServer     bool // what a server had before it restarted counts as written
	savedEarly       bool // a secondary counts before the volume has what it doesn't know of
	renewsBlindly    bool // a write of the counter counts, whether it arrived or not
	staleCounter     bool // an earlier read of the counter stands in for the present one
	fenceAfterBoot   bool // the heir's fence is said to be done and comes later
	leaseByLoop      bool // only the loop looks whether the lease has ended
	echoUnheard      bool // each heartbeat of the heir's counts as an echo
	trustsFlush      bool // a failed flush is repeated without the writes before it
	trustsFound      bool // a takeover doesn't write back what it finds on the volume
	dropsFUA         bool // a write goes without FUA, and its sync is skipped all the same
	trustsOwnBlock   bool // a repeated swap doesn't write the block that it finds again
	neverProbes      bool // a secondary doesn't try a flush before it takes over for a lost volume
	swapTimesOut     bool // an arbiter operation is given up after 5 s
	counterRests     bool // the counter isn't written while a copy asks for the block
	keepsLease       bool // a block without an heir doesn't lift the lease
	impatient        bool // a stall isn't outlasted
	retriesOutrun    bool // a transfer that the guest has outrun counts as any that failed
	ignoresCut       bool // the process isn't told that the cable to the volume has no carrier
	sealKeepsStream  bool // a secondary that asks for the block leaves the stream as it is
	leavesEarly      bool // an effect waits for the checkpoint before it, not the one behind it
	dropsToldWrite   bool // a checkpoint doesn't carry the writes that the guest was told are done
	missesDevicePage bool // a page that a device writes doesn't count as dirty
	staysWritable    bool // a page stays writable, and isn't compared any more
	gatedAtLast      bool // the last checkpoint counts for what has left since
	noLastCheckpoint bool // a switchover's log ends without one
	hostsTime        bool // the guest's time is that of the process which runs it
	noSamples        bool // a replica doesn't read its last writes back
	hostsForget      bool // a new process doesn't get the stamp that its host remembers
}

// World is one history.
type World struct {
	Options
	hostWays
	faultTime, repairTime time.Duration
	silicon               silicon
	rollback              rollback

	sound   time.Duration // when the last fault is over
	stalled time.Duration // until then, nothing is wrong but a stall that the hosts must outlast

	busyUntil time.Duration // until then, the guest outruns state transfers
	falseCut  time.Duration // until then, a host is wrongly told that its volume is cut off

	rng   *rand.Rand
	now   time.Duration
	queue queue
	order uint64
	err   error
	count Counters
	plan  plan

	level   lockstep.Level
	hosts   [2]*process // the process of each host; nil: none
	drained [2]bool
	parked  [2]bool

	// Of a history that measures.
	died      time.Duration   // when the live copy's host died; 0: it didn't, or the other one is live
	failovers []time.Duration // from there until the other one is live
	delays    []time.Duration // of effects that waited for an acknowledgement
	commits   []time.Duration // of a protected guest's writes, from the first that it makes until the client's answer leaves

	able  [2]time.Duration // since when the host could go on with the VM by itself, within
	bound [2]time.Duration // 0: it can't

	idleSince [2]time.Duration // since when the host could start the VM from its disk
	fit       [2]time.Duration // since when the host could show that it lives
	leased    [2]time.Duration // when it last had a lease, or a reason to have none

	unprotected bool    // a user wants the VM to run without a secondary
	told        [2]bool // and the host knows

	// stopped are the processes, by incarnation, that a user told to stop the VM while they ran or started it.
	stopped map[uint64]bool

	operations [keyCount][]porcupine.Operation // of the clients
	encoded    [keyCount][]byte                // each key's last write, which the other copy makes as well
	watches    func()                          // watch, made once

	volume  *volume
	ports   [portCount]iscsi.Port
	network network
	clients [clientCount]*client
	truth   truth
	states  []*guest // on their way
	idle    pool[thread]
	threads []func() // end all threads

	captured []captured // by each checkpoint, but for the pages
	damaged  bool       // a fault has damaged one
}

// Run plays the history of a seed. The error says what broke and when.
func Run(seed uint64, o Options) (Counters, error) {
	w, err := run(seed, o)
	return w.count, err
}

func run(seed uint64, o Options) (*World, error) {
	w := newWorld(seed, o)
	w.play(w.faultTime + w.repairTime)
	return w, w.outcome(seed)
}

// outcome looks at a world whose history is over.
func (w *World) outcome(seed uint64) error {
	if w.err == nil && !w.rollback.over {
		w.checkEnd()
	}
	w.close()
	if w.err != nil {
		return fmt.Errorf("seed %d, after %v: %w", seed, w.now, w.err)
	}
	return nil
}

// close ends the world's threads.
func (w *World) close() {
	for _, end := range w.threads {
		end()
	}
}

// newWorld arranges the history of a seed.
func newWorld(seed uint64, o Options) *World {
	w := &World{Options: o, rng: rand.New(rand.NewPCG(seed, 0xd0e7+o.Vary)), plan: newPlan(seed, o), stopped: map[uint64]bool{}}
	w.hostWays, w.faultTime, w.repairTime = newHostWays(seed, o), faultTime, repairTime
	if w.Long {
		w.faultTime, w.repairTime = longFaultTime, longRepairTime
	}
	w.level = lockstep.Level(w.rng.IntN(2))
	if w.Speed > 0 {
		w.level = lockstep.Verified
	}
	free := pair.Block{VM: vmID, Kind: pair.Free, Epoch: 1}
	blank := contents{block: arbiter.Encode(free, arbiter.MinSize)}
	w.volume = &volume{w: w, contents: blank, medium: blank, ways: newWays(seed)}
	w.volume.careless = w.volume.lio() && w.volume.abused && !w.Deaths
	if w.Kind == EitherKind {
		w.Kind = [...]Kind{Lockstep, Lockstep, Lockstep, Checkpoints}[mix(seed, 'k')&3]
	}
	w.volume.plain = w.volume.plain && w.Kind == Lockstep // such a release knows no checkpoints
	for n := range w.ports {
		w.ports[n] = w.port(n)
	}
	w.network.w = w
	for h := range w.hosts {
		w.startProcess(h)
	}
	for c := range w.clients {
		w.clients[c] = newClient(w, c)
	}
	w.after(100*time.Millisecond, w.userStarts)
	w.after(within(w.plan.times['f'], 0, time.Second), w.nextFault)
	w.at(w.faultTime, w.repair)
	w.watches = w.watch
	w.after(watchEvery, w.watches)
	if w.Deaths {
		return w
	}
	w.beginImporting()
	if w.Rollbacks {
		w.planRollback(seed)
	}
	if w.Shutdowns {
		w.after(time.Second, w.nextShutdown)
	}
	if !w.OneAtATime && !w.noCounter {
		w.nextOutage()
	}
	w.after(within(w.plan.times['u'], time.Second, 3*time.Second), w.userMoves)
	w.after(within(w.plan.times['i'], 0, time.Second), w.nextImport)
	w.at(w.faultTime+w.repairTime/3, func() { w.inject('e', w.lastWish) })
	return w
}

// userStarts is a user who wants the VM to run, and may have stopped it.
func (w *World) userStarts() {
	if p := w.hosts[w.rng.IntN(2)]; p != nil && w.blockNow().Kind == pair.Free {
		p.command(pair.Start)
	}
	w.after(300*time.Millisecond, w.userStarts)
}

// userMoves is a user who asks for switchovers, and tests the failover.
func (w *World) userMoves() {
	w.inject('u', func() {
		verb, kind := pair.Switchover, moveSwitchover
		if !w.OneAtATime && w.chance(10) {
			verb, kind = pair.TestFailover, moveTest
		}
		host := w.rng.IntN(2)
		if !w.OneAtATime && w.now < w.faultTime && w.chance(8) {
			w.drain(host, !w.drained[host])
			return
		}
		if !w.OneAtATime && w.now < w.faultTime && w.chance(8) {
			w.unprotect(!w.unprotected)
			return
		}
		if p := w.hosts[host]; p != nil {
			w.did(kind, host, "%v is told: %s", p, faultNames[kind])
			p.command(verb)
		}
	})
	if next := w.now + within(w.plan.times['u'], 100*time.Millisecond, 2*time.Second); next < w.faultTime+w.repairTime/2 {
		w.at(next, w.userMoves)
	}
}

// drain is a user who wants no copy on a host, or wants them again.
func (w *World) drain(host int, on bool) {
	if w.drained[host] == on {
		return
	}
	w.drained[host] = on
	verb := pair.Undrain
	if on {
		verb = pair.Drain
		w.did(moveDrain, host, "host      %c is drained", 'a'+host)
	}
	if p := w.hosts[host]; p != nil {
		p.command(verb)
	}
}

// unprotect is a user who wants the VM to run without a secondary, or with one
// again. The hosts learn it by the VM's definition, which each looks at now and then.
func (w *World) unprotect(on bool) {
	if w.unprotected == on {
		return
	}
	w.unprotected = on
	kind := moveProtect
	if on {
		kind = moveUnprotect
	}
	w.did(kind, both, "user      has the VM %s", faultNames[kind])
	for h := range w.hosts {
		w.after(w.between(0, time.Second), func() {
			if w.told[h] = w.unprotected; w.hosts[h] != nil {
				w.hosts[h].learnUnprotected(w.told[h])
			}
		})
	}
}

// lastWish is a user who, in half of all histories, wants no secondary in the
// repaired world, for long enough.
func (w *World) lastWish() {
	if w.chance(50) {
		w.unprotect(true)
		w.after(w.repairTime/3, w.checkUnprotected)
	}
}

// play lets events happen until a time or until something breaks.
func (w *World) play(until time.Duration) {
	for w.err == nil && !w.rollback.over && len(w.queue) > 0 && w.queue.next().at <= until {
		e := w.queue.next()
		w.queue, w.now = w.queue[:len(w.queue)-1], e.at
		w.count.Events++
		if e.in != nil {
			e.in.do(e.do)
		} else {
			e.do()
		}
	}
}

func (w *World) at(t time.Duration, do func()) { w.atIn(t, nil, do) }

// atIn has something happen in a process, if that is there by then.
func (w *World) atIn(t time.Duration, in *process, do func()) {
	w.order++
	w.queue.push(happening{max(t, w.now), in, do})
}

func (w *World) after(d time.Duration, do func()) { w.at(w.now+d, do) }

// between draws a duration.
func (w *World) between(lo, hi time.Duration) time.Duration { return within(w.rng, lo, hi) }

func within(r *rand.Rand, lo, hi time.Duration) time.Duration {
	return lo + time.Duration(r.Int64N(int64(hi-lo)+1))
}

// chance is true in percent of 100 cases.
func (w *World) chance(percent int) bool { return w.rng.IntN(100) < percent }

// fail notes the first thing that broke.
func (w *World) fail(format string, args ...any) {
	if w.err == nil {
		w.err = fmt.Errorf(format, args...)
	}
}

func (w *World) log(format string, args ...any) {
	if w.Trace != nil {
		fmt.Fprintf(w.Trace, "%9.4f %s\n", w.now.Seconds(), fmt.Sprintf(format, args...))
	}
}

// checkBlock follows a change of the arbiter block.
func (w *World) checkBlock(old, new []byte) {
	if bytes.Equal(old, new) {
		return
	}
	o, oerr := arbiter.Decode(old)
	n, nerr := arbiter.Decode(new)
	if err := errors.Join(oerr, nerr); err != nil {
		w.fail("the arbiter block is damaged: %v", err)
		return
	}
	w.log("block     %v -> %v", o, n)
	w.idleSince = [2]time.Duration{w.now, w.now}
	switch {
	case n.Epoch != o.Epoch+1:
		w.fail("epoch %d follows %d", n.Epoch, o.Epoch)
	case n.Kind == pair.Free && !w.stopped[n.Nonce.Incarnation]:
		w.fail("the VM is off, and nobody has stopped it: %v -> %v", o, n)
	case o.Kind == pair.Solo && n.Kind == pair.Solo && o.Owner != n.Owner:
		w.checkInherits(o, n)
	case o.Kind == pair.Solo && n.Kind == pair.Solo && o.Nonce.Incarnation == n.Nonce.Incarnation:
		w.count.LeasesAnew++
	}
}

// happening is something that happens at a time.
type happening struct {
	at time.Duration
	in *process // nil: in the world
	do func()
}

// queue is what is to happen, the next thing last. It has a few dozen entries, and most new ones are due soon: a heap takes longer.
type queue []happening

// push adds h behind all that happens at the same time.
func (q *queue) push(h happening) {
	*q = append(*q, h)
	s, i := *q, len(*q)-1
	for ; i > 0 && s[i-1].at <= h.at; i-- {
		s[i] = s[i-1]
	}
	s[i] = h
}

func (q queue) next() happening { return q[len(q)-1] }

// pool keeps objects for their next use: to allocate those of which a history has thousands would take a third of its time.
type pool[T any] []*T

// get returns an object as it was put, or a new one after init.
func (p *pool[T]) get(init func(*T)) *T {
	n := len(*p)
	if n == 0 {
		x := new(T)
		init(x)
		return x
	}
	x := (*p)[n-1]
	*p = (*p)[:n-1]
	return x
}

func (p *pool[T]) put(x *T) { *p = append(*p, x) }

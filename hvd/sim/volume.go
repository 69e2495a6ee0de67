package sim

import (
	"bytes"
	"errors"
	"fmt"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/ftlink/persist"
	"github.com/duet-ft/duet/hvd/iscsi"
)

// volume is the shared volume: an arbiter block, one block per key, and
// the registrations of a reservation "write exclusive, registrants only".
// Commands take effect some time after the volume has taken them, and may never do. Its
// server may restart: that ends all sessions, it may forget who is registered,
// and it may lose what it hasn't synced.
type volume struct {
	w        *World
	contents          // what is read
	medium   contents // what is left without power
	ways
	reservation
	pageCache
	login    [portCount]uint64 // the port's newest session; earlier ones are gone. 0: none
	tasks    tasks
	answered pool[task]
	shutOut  [2]uint64 // the host's copies that were registered no later are fenced, in World.order
	starts   int       // of the server
	down     bool      // it is about to start
	// careless has the server work on several COMPARE AND WRITEs at a time: Linux's target does so from the first one that it refuses
	// until it restarts.
	careless    bool
	blockUndone bool      // a failed flush or a late swap may have undone an arbiter block that a host has read
	swapped     func(int) // what the next swap of the arbiter block, by that host, brings about; or nil

	unreachable [2]bool
	stallUntil  [2]time.Duration // the host's commands reach the volume no earlier
	slowUntil   time.Duration    // the volume's disk does nothing until then
	stuckUntil  [2]time.Duration // and commands that the host sent before may take effect as late as this
	loseReplies bool             // of COMPARE AND WRITE, and of what changes registrations
	failing     int              // percent of reads and writes that end with an error of the medium
}

// contents is what is on the volume.
type contents struct {
	block   []byte
	counter [counterBytes]byte
	stamps  [2][]byte
	data    [keyCount]block
}

var (
	errUnreachable = errors.New("no path to the volume")
	errReplyLost   = fmt.Errorf("%w: the connection broke before the reply", iscsi.ErrUnknownOutcome)
	errMedium      = errors.New("medium error")
)

// restart ends the volume's server, and all sessions with it. Without power, each
// block that wasn't synced may be what it was before.
func (v *volume) restart(forgets, power bool) {
	v.starts++
	v.careless = false
	v.down, v.login, v.tasks = true, [portCount]uint64{}, tasks{aborts: v.tasks.aborts}
	if forgets {
		v.reservation = reservation{}
	}
	v.blocked = [portCount]time.Duration{}
	if power {
		for n := range v.pages {
			v.evict(n)
			v.pages[n].writer = nil
		}
		if !bytes.Equal(v.block, v.medium.block) && v.w.chance(50) {
			v.w.count.LostSwaps++
			v.block = v.medium.block
		}
		for key := range v.data {
			if v.data[key] != v.medium.data[key] && v.w.chance(50) {
				v.w.count.LostWrites++
				v.data[key] = v.medium.data[key]
			}
		}
		for n := range v.stamps {
			if !bytes.Equal(v.stamps[n], v.medium.stamps[n]) && v.w.chance(50) {
				v.stamps[n] = v.medium.stamps[n]
			}
		}
		if v.counter != v.medium.counter && v.w.chance(50) {
			v.counter = v.medium.counter
		}
		v.medium = v.contents
	}
	v.w.idleSince, v.w.fit = [2]time.Duration{v.w.now, v.w.now}, [2]time.Duration{v.w.now, v.w.now}
	for _, p := range v.w.hosts {
		if p != nil {
			p.do(p.logIn)
		}
	}
}

// noteStuck remembers how long the commands that stall now may take, before another stall takes the place of this one.
func (v *volume) noteStuck() {
	for h := range v.stuckUntil {
		v.stuckUntil[h] = max(v.stuckUntil[h], v.stallUntil[h], v.slowUntil+backlog)
	}
}

// write changes a block and syncs it.
func (v *volume) write(e *engine, key int, r record, reply func(error)) {
	login, losses := e.p.online, e.p.losses()
	v.store(e, key, r, false, func(err error) {
		if err = v.flush(e.p, login, err); err == nil && e.p.losses() != losses {
			err = persist.ErrLost
		}
		reply(err)
	})
}

// store changes a block, if the reservation lets its host. One that fails, or whose host died before
// the volume had all of its data, may be torn: it changes one copy of two. With fua, one that
// succeeds makes its own block durable, and no other.
func (v *volume) store(e *engine, key int, r record, fua bool, reply func(error)) {
	p := e.p
	c := command{p: p, port: p.host, login: p.online, kind: writes, most: soon}
	if v.w.bugs.keepSession { // the later a write comes, the sooner that is found
		c.most = 500 * time.Millisecond
	}
	v.take(c, func(t *task) error {
		failed := v.fails()
		torn := failed || !p.alive && v.w.chance(25)
		if failed && v.w.chance(50) {
			return errMedium
		}
		v.w.checkLanding(e, key, r)
		if t.since <= v.shutOut[p.host] {
			v.w.fail("a write of %v lands, and its host was fenced since it was issued", p)
		}
		v.data[key], v.pages[key] = v.landed(v.data[key], r, torn), cachedPage{writer: p}
		if failed {
			return errMedium
		}
		if fua {
			v.medium.data[key], v.pages[key] = v.data[key], cachedPage{}
		}
		return nil
	}, reply)
}

// flush syncs what a command that went well has written or found.
func (v *volume) flush(p *process, login uint64, err error) error {
	switch {
	case err != nil:
		return err
	case v.unreachable[p.host] || login != v.login[p.host]:
		return errUnreachable
	}
	return v.sync(p, p.host)
}

// fails says that the medium fails a command.
func (v *volume) fails() bool {
	if v.failing == 0 || !v.w.chance(v.failing) {
		return false
	}
	v.w.count.DiskErrors++
	return true
}

// landed is a block after a write.
func (v *volume) landed(b block, r record, torn bool) block {
	if torn {
		v.w.count.TornWrites++
		b[v.w.rng.IntN(len(b))] = r
		return b
	}
	return block{r, r}
}

// read returns a block.
func (v *volume) read(p *process, key int, reply func(block, error)) {
	var b block
	v.take(command{p: p, port: p.host, login: p.online, kind: reads, most: soon}, func(*task) error {
		if v.fails() {
			return errMedium
		}
		b = v.data[key]
		return nil
	}, func(err error) { reply(b, err) })
}

// compareAndWrite changes the arbiter block if it holds old. found is what it held when the command arrived.
func (v *volume) compareAndWrite(p *process, found, old, new []byte) bool {
	if !v.careless {
		found = v.block
	}
	if !bytes.Equal(found, old) && !v.w.bugs.blindSwap {
		return false
	}
	v.w.noteSwap(p)
	if bytes.Equal(found, v.block) {
		v.w.checkBlock(v.block, new)
	} else { // two swaps have succeeded, and only the later one may be acted upon
		v.w.log("block     %v is overwritten by %v", v.w.blockNow(), p)
		v.w.count.DoubleSwaps++
		v.blockUndone, v.w.idleSince = true, [2]time.Duration{v.w.now, v.w.now}
	}
	v.block, v.pages[arbiterPage] = bytes.Clone(new), cachedPage{writer: p}
	if v.w.blockNow().Kind == pair.Solo {
		v.beforeFence()
	}
	return true
}

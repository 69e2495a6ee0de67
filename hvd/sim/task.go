package sim

import (
	"time"

	"github.com/duet-ft/duet/hvd/iscsi"
)

// kind is what a command does to the volume.
type kind uint8

const (
	looks     kind = iota // at registrations and the reservation
	registers             // changes them
	reads                 // the disk
	flushes
	writes
	swaps // COMPARE AND WRITE
)

// command is a command that a process sends.
type command struct {
	p     *process
	port  int
	login uint64 // it goes by this session of the port
	kind  kind
	most  time.Duration // within which it takes effect, usually
}

const (
	// soon is within which time a command usually takes effect.
	soon = 3 * time.Millisecond
	// backlog is within which time a disk has done what it was asked for while it stood still, in any order.
	backlog = 50 * time.Millisecond
)

// tasks is what the volume has taken and not carried out yet.
type tasks struct {
	until  [portCount]time.Duration // of each port
	swap   time.Duration            // of any COMPARE AND WRITE
	split  [portCount]time.Duration // of the write half of each port's COMPARE AND WRITE, on Linux's target
	aborts [portCount]uint64        // times that the port's were aborted
}

// task is a command that the volume has taken, or will when it arrives.
type task struct {
	command
	late    bool   // it arrives when it takes effect
	allowed bool   // by the reservation, when it arrived
	since   uint64 // when the registration was made that let it in
	aborts  uint64 // tasks.aborts when it arrived
	found   []byte // the arbiter block when it arrived
	do      func(*task) error
	reply   func(error)
	err     error // for reply

	effect, answer func() // its two events
}

// take has do run when a command takes effect, and reply some time later in its process.
//
// A target looks at the reservation when a command arrives. What it has taken then is carried out later, even if its host
// was fenced or lost the volume meanwhile, but not if the session was replaced or the command aborted.
func (v *volume) take(c command, do func(*task) error, reply func(error)) {
	w, host := v.w, c.p.host
	t := v.answered.get(v.initTask)
	t.command, t.do, t.reply, t.late = c, do, reply, v.stallUntil[host] > w.now || v.unreachable[host]
	at := v.doneAt(c)
	t.late = t.late || v.blocked[c.port] > w.now
	if at = v.delayed(c, at); t.late {
		at = max(at, v.stallUntil[host])
	} else {
		v.arrive(t)
		until := &v.tasks.until[c.port]
		if c.kind == swaps && v.lio() { // target_complete_ok_work lets ORDERED commands go after the read half
			until = &v.tasks.split[c.port]
		}
		*until = max(*until, at)
		if c.kind == swaps {
			v.tasks.swap = max(v.tasks.swap, at)
		}
	}
	w.at(at, t.effect)
}

func (v *volume) initTask(t *task) {
	t.effect = func() {
		t.err = v.carryOut(t)
		t.p.after(v.w.between(100*time.Microsecond, time.Millisecond), t.answer)
	}
	t.answer = func() {
		v.served(t)
		t.reply(t.err)
		v.answered.put(t)
	}
}

func (v *volume) arrive(t *task) {
	t.allowed, t.since, t.aborts = t.kind < writes || v.mayWrite(t.port), v.since(t.port), v.tasks.aborts[t.port]
	t.found = v.block
}

// carryOut has a command take effect, and returns what its process is told.
func (v *volume) carryOut(t *task) error {
	if t.late {
		v.arrive(t)
	}
	lost := v.unreachable[t.p.host]
	var err error
	switch {
	case (t.login == 0 || t.login != v.login[t.port]) && !(v.w.bugs.keepSession && t.kind == writes) || t.aborts != v.tasks.aborts[t.port], lost && (t.late || v.w.chance(50)):
		err = errUnreachable // it is issued again
	case !t.allowed:
		v.careless = v.careless || t.kind == swaps && v.lio()
		err = iscsi.ErrReservationConflict
	default:
		err = t.do(t)
	}
	if lost && err == nil || t.kind == registers && v.loseReplies && v.w.chance(30) {
		return errReplyLost
	}
	return err
}

// doneAt draws when a command takes effect that the volume takes now.
func (v *volume) doneAt(c command) time.Duration {
	w := v.w
	at := w.now + w.between(200*time.Microsecond, c.most)
	if c.kind < reads { // the disk has no part in it
		return at
	}
	if c.kind == swaps && v.careless { // the longer one takes, the more others get between
		at += w.between(0, backlog)
	}
	if v.slowUntil > w.now {
		at = max(at, v.slowUntil+w.between(0, backlog))
	}
	if v.failing > 0 && w.chance(5) { // the disk tries again for long
		at += w.between(0, time.Second)
		for h := range v.stuckUntil {
			v.stuckUntil[h] = max(v.stuckUntil[h], at)
		}
	}
	return at
}

// logIn begins a session of a port. Linux's target first finishes what it executes for the old one.
func (v *volume) logIn(p *process, port int, login uint64, reply func(error)) {
	at := v.w.now + v.w.between(200*time.Microsecond, soon)
	v.w.at(max(at, v.stallUntil[p.host], v.tasks.split[port], v.blocked[port]), func() {
		var err error
		if v.unreachable[p.host] || v.down || login < v.login[port] {
			err = errUnreachable
		} else {
			v.login[port] = login
		}
		p.after(v.w.between(100*time.Microsecond, time.Millisecond), func() { reply(err) })
	})
}

// abort makes an end to the commands of a port. Linux's target doesn't survive that during any session's COMPARE AND WRITE.
func (v *volume) abort(port int, op string) {
	if !v.separate && v.tasks.swap > v.w.now {
		v.w.fail("%s during a COMPARE AND WRITE: the volume's server is dead for all hosts", op)
	}
	v.tasks.aborts[port]++
	v.tasks.until[port] = 0
}

package target

import (
	"errors"
	"math/bits"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/duet-ft/duet/hvd/internal/pdu"
)

// task is a SCSI command or a task management function, from its arrival to its answer.
type task struct {
	*session
	h       pdu.Header
	op      *operation
	refusal error // found before it ran

	need   int    // bytes that the CDB says to take from the initiator
	want   int    // bytes to take: fewer, if the initiator has fewer
	data   []byte // want bytes
	charge int    // its part of Target.memory
	// The progress of R2Ts: bytes received and asked for, and the next sequence numbers.
	got, asked    int
	dataSN, r2tSN uint32

	confirmed bool         // by a call of the store
	extra     atomic.Int32 // calls of leave to come before the last one

	// Guarded by Target.mu.
	aborted bool // it doesn't execute, unless it has begun
	silent  bool // it gets no answer
	yielded bool // ORDERED commands no longer wait for it
}

func (k *task) cdb() []byte   { return k.h[32:] }
func (k *task) forUnit() bool { return k.h.U32(8) == 0 && k.h.U32(12) == 0 }
func (k *task) ordered() bool { return k.h[1]&7 == 2 }

// expected returns the initiator's Expected Data Transfer Length, if it is for that direction.
func (k *task) expected(direction byte) int {
	if !k.h.Has(direction) {
		return 0
	}
	return int(k.h.U32(20))
}

// allot waits until there is memory for the task; Target.mu is held. The session isn't read
// meanwhile. So if it waits for data that may come behind this command, the command is refused.
func (k *task) allot() error {
	n := k.charge
	k.charge = 0
	fits := func() bool {
		return n == 0 || k.ownBytes == 0 || k.ownBytes+n <= ownMemory || k.memory+n <= sharedMemory
	}
	if !fits() && len(k.intake) > 0 {
		k.refusal, k.want = statusTaskSetFull, 0
		return nil
	}
	if err := k.await(fits); err != nil {
		return err
	}
	k.charge = n
	k.ownBytes += n
	k.memory += n
	return nil
}

// taskSet orders the commands of all sessions (SAM-5, section 8.6): an ORDERED one runs after all
// before it and before all behind it. Target.mu guards it.
type taskSet struct {
	waiting   []*task
	active    map[*task]struct{} // started, and not done with the store
	running   int                // active ones that haven't yielded
	exclusive bool               // the newest one that has started is ORDERED
}

func (set *taskSet) enter(k *task) {
	set.waiting = append(set.waiting, k)
	set.advance()
}

// yield lets the commands start that have waited for k.
func (set *taskSet) yield(k *task) {
	if !k.yielded {
		k.yielded = true
		set.running--
		set.advance()
	}
}

func (set *taskSet) advance() {
	n := 0
	for _, k := range set.waiting {
		if set.running > 0 && (set.exclusive || k.ordered()) {
			break
		}
		set.active[k] = struct{}{}
		set.running++
		set.exclusive = k.ordered()
		n++
		go k.run()
	}
	set.waiting = slices.Delete(set.waiting, 0, n)
}

// awaitActive waits for the matching commands that are active now; Target.mu is held.
func (s *session) awaitActive(match func(*task) bool) error {
	var list []*task
	for k := range s.set.active {
		if match(k) {
			list = append(list, k)
		}
	}
	return s.await(func() bool {
		return !slices.ContainsFunc(list, func(k *task) bool { _, ok := s.set.active[k]; return ok })
	})
}

// leave takes the task out of the task set, once both run and the store are done with it.
func (k *task) leave() {
	if k.extra.Add(-1) >= 0 {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.set.active, k)
	k.set.yield(k)
	k.changed.Broadcast()
}

// run executes a command and answers it. Leaving the task set doesn't wait for the answer, so that
// an initiator that doesn't read holds up no other.
func (k *task) run() {
	in, err := k.execute()
	putBuffer(k.data)
	k.leave()
	k.mu.Lock()
	quiet := k.ended || k.silent
	k.mu.Unlock()

	r := replyTo(&k.h, pdu.OpSCSIResponse)
	var senseData []byte
	if errors.Is(err, ErrMedium) && k.op.access != unrestricted {
		in, err, k.confirmed = nil, senseUnreadable, false
	}
	switch e := err.(type) {
	case status:
		r[3], err = byte(e), nil
	case interface{ data() []byte }:
		r[3], senseData, err = byte(statusCheckCondition), e.data(), nil
	}
	if err == nil && !k.confirmed && !quiet {
		err = k.confirm()
	}
	k.finish(err, &r, func() error { return k.answer(&r, in, senseData) })
}

// execute checks what may keep a command from running, at the last moment, and runs it.
func (k *task) execute() ([]byte, error) {
	k.mu.Lock()
	err := k.refusal
	if k.ended || k.aborted {
		err = statusTaskAborted
	} else if k.reset {
		err, k.reset = attentionReset, false
	} else if k.grown {
		err, k.grown = attentionCapacity, false
	}
	k.mu.Unlock()
	if err == nil {
		err = k.checkAccess()
	}
	if err != nil {
		return nil, err
	}
	return k.op.run(k)
}

// finish closes the task and lets put write its answer, whose header is r. After an error the
// outcome is unknown, which only the end of the session can say.
func (k *task) finish(err error, r *pdu.Header, put func() error) {
	if err != nil {
		k.end()
	}
	err = k.transmit(func() error {
		k.mu.Lock()
		delete(k.tasks, k.h.ITT())
		if k.h[0]&pdu.FlagImmediate == 0 {
			k.queued--
		}
		k.putWindow(r)
		quiet := k.ended || k.silent
		k.mu.Unlock()
		if quiet {
			return nil
		}
		return put()
	})
	if err != nil {
		k.end()
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.ownBytes -= k.charge
	k.memory -= k.charge
	k.forget()
	k.changed.Broadcast()
}

// answer writes a command's data and status (RFC 7143, sections 11.4 and 11.7).
func (k *task) answer(r *pdu.Header, in, senseData []byte) error {
	moved, expected := len(in), k.expected(pdu.FlagRead)
	if k.need > 0 || k.h.Has(pdu.FlagWrite) && moved == 0 {
		moved, expected = k.need, k.expected(pdu.FlagWrite)
	}
	var residual byte
	if moved > expected {
		residual = pdu.FlagOverflow
	} else if moved < expected {
		residual = pdu.FlagUnderflow
	}
	count := uint32(max(moved-expected, expected-moved))
	if in = in[:min(len(in), expected)]; len(in) == 0 {
		r[1] |= residual
		r.Put32(36, k.r2tSN)
		r.Put32(44, count)
		return k.write(r, senseData)
	}
	r[0] = pdu.OpDataIn
	r.Put32(20, pdu.NoTag)
	for at, sn := 0, uint32(0); at < len(in); sn++ {
		n := min(len(in)-at, k.maxSend, k.maxBurst-at%k.maxBurst)
		r.Put32(36, sn)
		r.Put32(40, uint32(at))
		switch at += n; {
		case at == len(in):
			r[1] = pdu.FlagFinal | pdu.FlagStatus | residual
			r.Put32(44, count)
		case at%k.maxBurst == 0:
			r[1] = pdu.FlagFinal
		default:
			r[1] = 0
		}
		if err := k.write(r, in[at-n:at]); err != nil {
			return err
		}
	}
	return nil
}

// buffers has a pool for each power of two up to MaxTransfer. Go aligns allocations of these sizes
// to pages, so the store can pass them to a disk that is open with O_DIRECT.
var buffers [21]sync.Pool

func sizeClass(n int) int { return bits.Len(uint(max(n, 4096) - 1)) }

func getBuffer(n int) []byte {
	if p, ok := buffers[sizeClass(n)].Get().(*[]byte); ok {
		return (*p)[:n]
	}
	return make([]byte, n, 1<<sizeClass(n))
}

func putBuffer(p []byte) {
	if p != nil {
		buffers[sizeClass(cap(p))].Put(&p)
	}
}

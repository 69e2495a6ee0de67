package guestagent

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// retryEvery is the pause between two attempts to thaw.
	retryEvery = 2 * time.Second
	// busyLimit is how long an agent that works on a command counts as a sign of life.
	busyLimit = 10 * time.Minute
)

var errNoInput = errors.New("the guest takes no input at the moment")

// qemu is the client of qemu-guest-agent. That handles one request after the other, and never thaws
// by itself on Linux.
type qemu struct {
	life   context.Context
	send   func(request []byte, frozen bool) bool
	limits limits
	turn   chan struct{} // held for a request, or from a freeze to the first attempt to thaw
	// owed is set from before a freeze is sent until a thaw is confirmed. Every input carries it into
	// the machine's state, so a new primary thaws exactly when the freeze may be Duet's.
	owed atomic.Bool
	wake chan struct{} // for keepThawed
	// thawSent says that the thaw that is owed may have run. It belongs to the turn.
	thawSent bool

	mu      sync.Mutex
	open    bool
	pending *exchange // or nil
	since   time.Time // of pending
}

func newQEMU(life context.Context, send func([]byte, bool) bool, l limits) *qemu {
	return &qemu{life: life, send: send, limits: l, turn: make(chan struct{}, 1), wake: make(chan struct{}, 1)}
}

func (*qemu) name() string { return QEMU }

func (q *qemu) opened(open bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.open = open; open {
		q.ring()
	} else if q.pending != nil {
		q.pending.finish(errors.New("it has closed its port"))
	}
}

func (q *qemu) received(p []byte) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.pending != nil {
		q.pending.feed(p)
	}
}

func (q *qemu) ring() {
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// lock takes the turn.
func (q *qemu) lock(ctx context.Context) error {
	select {
	case q.turn <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (q *qemu) unlock() { <-q.turn }

// expect makes x the exchange that gets the guest's output, and reports whether the port is open.
func (q *qemu) expect(x *exchange) (open bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.pending, q.since = x, time.Now()
	return q.open
}

// working reports whether the agent has taken a command within some time, and is still at it.
func (q *qemu) working(within time.Duration) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.pending != nil && q.pending.stage == replying && time.Since(q.since) < within
}

// run sends an exchange's request and waits for its end: up to a limit, if the agent has taken the
// command within the time for an answer. The caller has the turn.
func (q *qemu) run(ctx context.Context, limit time.Duration, x *exchange) error {
	ctx, cancel := within(ctx, limit)
	defer cancel()
	defer q.expect(nil)
	switch {
	case !q.expect(x):
		return ErrAbsent
	case !q.send(x.request, q.owed.Load()):
		return errNoInput
	}
	var silent <-chan time.Time
	if limit > q.limits.answer {
		silent = time.After(q.limits.answer)
	}
	for {
		select {
		case <-x.done:
			return x.err
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-silent:
			if !q.working(limit) {
				return fmt.Errorf("no reply within %v", q.limits.answer)
			}
		}
	}
}

// call runs a command that has a reply. The caller has the turn.
func (q *qemu) call(ctx context.Context, limit time.Duration, command string, out any) error {
	x := newExchange(command, true)
	if err := q.run(ctx, limit, x); err != nil {
		return err
	}
	return parseReply(x.line, out)
}

// post runs a command that has no reply, or only synchronizes.
func (q *qemu) post(ctx context.Context, limit time.Duration, command string) error {
	if err := q.lock(ctx); err != nil {
		return err
	}
	defer q.unlock()
	return q.run(ctx, limit, newExchange(command, false))
}

// ping doesn't use guest-ping, which writes a line to the guest's syslog. It leaves the caller
// time to try the other agent.
func (q *qemu) ping(ctx context.Context) error {
	if q.owed.Load() && q.working(busyLimit) { // a slow hook is no hang
		return nil
	}
	return q.post(ctx, q.limits.answer/3, "")
}

func (q *qemu) shutdown(ctx context.Context) error {
	return q.post(ctx, q.limits.answer, "guest-shutdown")
}

func (q *qemu) addresses(ctx context.Context) ([]string, error) {
	if err := q.lock(ctx); err != nil {
		return nil, err
	}
	defer q.unlock()
	var interfaces []struct {
		Addresses []struct {
			Address string `json:"ip-address"`
		} `json:"ip-addresses"`
	}
	err := q.call(ctx, q.limits.answer, "guest-network-get-interfaces", &interfaces)
	var all []string
	for _, i := range interfaces {
		for _, a := range i.Addresses {
			all = append(all, a.Address)
		}
	}
	return usable(all), err
}

func (q *qemu) isFrozen(ctx context.Context) (bool, error) {
	var status string
	err := q.call(ctx, q.limits.answer, "guest-fsfreeze-status", &status)
	return status != "thawed", err
}

func (q *qemu) freeze(ctx context.Context) (frozen int, thaw func() (int, error), err error) {
	if err := q.lock(ctx); err != nil {
		return 0, nil, err
	}
	release := func() {
		q.unlock()
		q.ring()
	}
	if frozen, err = q.tryFreeze(ctx); err != nil {
		if q.owed.Load() {
			err = fmt.Errorf("%w: %w", errThawing, err)
		}
		release()
		return 0, nil, err
	}
	return frozen, func() (int, error) {
		defer release()
		return q.thaw()
	}, nil
}

// tryFreeze asks for the status first: an agent that is stuck would freeze at some later time.
func (q *qemu) tryFreeze(ctx context.Context) (frozen int, err error) {
	if q.owed.Load() {
		if _, err := q.thaw(); q.owed.Load() {
			return 0, err
		}
	}
	switch already, err := q.isFrozen(ctx); {
	case err != nil:
		return 0, err
	case already:
		return 0, errors.New("somebody else has frozen the file systems")
	}
	q.owed.Store(true)
	if err = q.call(ctx, q.limits.hook, "guest-fsfreeze-freeze", &frozen); unknownCommand(err) {
		q.settle()
	}
	return frozen, err
}

// thaw makes one attempt. The agent runs its hooks for each, frozen or not, so it is asked before
// one is repeated. The caller has the turn.
func (q *qemu) thaw() (thawed int, err error) {
	if q.thawSent {
		frozen, err := q.isFrozen(q.life)
		if err == nil && !frozen {
			q.settle()
		}
		if err != nil || !frozen {
			return 0, err
		}
	}
	err = q.call(q.life, q.limits.thaw, "guest-fsfreeze-thaw", &thawed)
	q.thawSent = !errors.Is(err, ErrAbsent) && !errors.Is(err, errNoInput)
	done := err == nil
	if _, refused := errors.AsType[*refusal](err); refused { // such as a thaw hook that has failed
		frozen, err := q.isFrozen(q.life)
		done = err == nil && !frozen
	}
	if done {
		q.settle()
	}
	return thawed, err
}

// settle notes that no thaw is owed. If the input is lost, the next request carries the note.
func (q *qemu) settle() {
	q.owed.Store(false)
	q.thawSent = false
	q.send(nil, false)
}

// keepThawed sends a thaw that is owed until it is confirmed, or the guest leaves this host.
func (q *qemu) keepThawed() {
	for {
		var retry <-chan time.Time
		if q.lock(q.life) != nil {
			return
		}
		if q.owed.Load() {
			_, _ = q.thaw() // owed tells the outcome
			retry = time.After(retryEvery)
		}
		q.unlock()
		select {
		case <-q.life.Done():
			return
		case <-q.wake:
		case <-retry:
		}
	}
}

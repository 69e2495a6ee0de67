package link

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/duet-ft/duet/ftlink/session"
	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/volume"
)

const (
	// MaxCall bounds an argument or a result, in bytes of JSON. The largest, a full audit log,
	// takes a third of that.
	MaxCall = 8 << 20
	// MaxPart is how much of a body fits into a frame of 64 KiB, even if escaping doubles it.
	MaxPart = 30 << 10
	// SlowCall is a timeout for calls that make the partner log in to a volume or write its disk.
	SlowCall = 20 * time.Second
	// callLimit bounds the work for a call, and the sending of its parts.
	callLimit = 90 * time.Second
	// finishLimit is how long the calls under way may delay the end of their session.
	finishLimit = 5 * time.Second
	// allCalls is the size of caller.underWay, which isn't meant to limit their number.
	allCalls = math.MaxInt32
)

// Message is what the hosts exchange on the host-to-host session.
type Message = wire.HostControl[api.Partner, api.Outage]

// VM is the argument of a call that takes only a VM's name, sent in wire.Order.VM. Use it only for
// calls that every release serves, because their status 404 is taken to mean "no such VM".
type VM string

// served handles the calls of one name. Each name has its own slots, so that slow calls never
// crowd out a report.
type served struct {
	do    func(context.Context, wire.Order) (string, error)
	slots *semaphore.Weighted
}

// caller tracks the calls of one session. Calls are never resent, so none runs twice.
type caller struct {
	conn    Conn
	ended   <-chan struct{}
	last    atomic.Uint64
	waiting sync.Map   // the channel for each call's outcome, by its number
	sending sync.Mutex // held while a body is sent in parts
	// underWay has a unit for each unanswered call, in either direction.
	underWay *semaphore.Weighted
}

// finish refuses new calls, and waits for the answers to those under way. A call may itself be why
// the session ends, as for a host's new name, and its user has to learn the outcome.
func (c *caller) finish() {
	ctx, cancel := context.WithTimeout(context.Background(), finishLimit)
	defer cancel()
	_ = c.underWay.Acquire(ctx, allCalls) // Later answers are lost, which their callers report.
}

// Serve handles the partner's calls of that name. It must be called before Run.
func Serve[In, Out any](l *Link, name string, do func(context.Context, In) (Out, error)) {
	l.calls[name] = served{func(ctx context.Context, o wire.Order) (string, error) {
		in, isVM := any(VM(o.VM)).(In)
		if err := json.Unmarshal([]byte(o.Body), &in); err != nil && !isVM {
			return "", api.Errorf(http.StatusBadRequest, "%s: %v", name, err)
		}
		out, err := do(ctx, in)
		if err != nil {
			return "", err
		}
		return encode(out)
	}, semaphore.NewWeighted(volume.MaxVMs)}
}

// Call runs the partner's handler of that name. The error has status 501 if the partner's release
// lacks the call, api.ReasonPartnerDown if there is no session, and api.ReasonUndecided if the
// session ends before the answer arrives.
func Call[Out any](ctx context.Context, l *Link, name string, in any) (out Out, err error) {
	peer, c := l.Partner(), l.caller.Load()
	if peer == "" {
		return out, api.Refusef(http.StatusConflict, api.ReasonNoPartner, "host %s has no partner", l.cfg.Self.Name)
	}
	vm, isVM := in.(VM)
	o, outcome := wire.Order{VM: string(vm), Action: name}, make(chan wire.Outcome, 1)
	if o.Body, err = encode(in); err != nil {
		return out, err
	}
	open := c != nil && c.underWay.TryAcquire(1)
	if open {
		defer c.underWay.Release(1)
		o.N = c.last.Add(1)
		c.waiting.Store(o.N, outcome)
		defer c.waiting.Delete(o.N)
	}
	if !open || c.send(Message{Order: &o}, &o.Body) != nil {
		return out, api.Refusef(http.StatusServiceUnavailable, api.ReasonPartnerDown, "host %s can't be told: it isn't in session with this one", peer)
	}
	var r wire.Outcome
	select {
	case <-ctx.Done():
		return out, ctx.Err()
	case r = <-outcome:
	case <-c.ended:
		if len(outcome) == 0 {
			return out, api.Refusef(http.StatusServiceUnavailable, api.ReasonUndecided, "host %s fell silent; it may have done it", peer)
		}
		r = <-outcome
	}
	switch {
	case r.Status == http.StatusNotFound && !r.Known && !isVM:
		return out, api.Refusef(http.StatusNotImplemented, api.ReasonOlderPartner, "host %s has an older release: update it first", peer)
	case r.Status/100 != 2:
		e := api.Errorf(min(max(r.Status, 400), 599), "host %s: %s", peer, r.Error)
		e.Reason = cmp.Or(api.Reason(short(r.Reason)), e.Reason)
		return out, e
	case isVM && r.Body == "":
		return out, nil
	}
	return out, json.Unmarshal([]byte(r.Body), &out)
}

func encode(v any) (string, error) {
	b, err := json.Marshal(v)
	if len(b) > MaxCall {
		return "", api.Errorf(http.StatusRequestEntityTooLarge, "%d bytes are too many for the link between the hosts: the limit is %d", len(b), MaxCall)
	}
	return string(b), err
}

// answer runs a call from the partner and sends the outcome.
func (c *caller) answer(s served, o wire.Order) {
	r := wire.Outcome{N: o.N, Status: http.StatusOK, Known: s.do != nil}
	var err error
	open := c.underWay.TryAcquire(1)
	if open {
		defer c.underWay.Release(1)
	}
	switch {
	case s.do == nil:
		err = api.Errorf(http.StatusNotFound, "there is no call %.40q", o.Action)
	case !open:
		err = api.Refusef(http.StatusServiceUnavailable, api.ReasonPartnerDown, "its session with this host is ending; try again")
	case !s.slots.TryAcquire(1):
		err = api.Errorf(http.StatusServiceUnavailable, "too much is under way; try again")
	default:
		defer s.slots.Release(1)
		ctx, cancel := context.WithTimeout(context.Background(), callLimit)
		defer cancel()
		r.Body, err = s.do(ctx, o)
	}
	if err != nil {
		r.Status, r.Error = http.StatusInternalServerError, short(err.Error())
		if known, ok := errors.AsType[*api.Error](err); ok {
			r.Status, r.Reason = known.Status, string(known.Reason)
		}
	}
	_ = c.send(Message{Outcome: &r}, &r.Body) // if the session is gone, nobody is waiting
}

// send sends a message with its body. A large body is queued one part at a time, so that it doesn't
// delay other messages.
func (c *caller) send(m Message, body *string) error {
	if len(*body) > MaxPart {
		c.sending.Lock()
		defer c.sending.Unlock()
		defer time.AfterFunc(callLimit, func() { c.conn.Abort(session.ErrLost) }).Stop()
		for m.Part, *body = []byte(*body), ""; len(m.Part) > MaxPart; m.Part = m.Part[MaxPart:] {
			if err := cmp.Or(say(c.conn, Message{Part: m.Part[:MaxPart]}), c.conn.Flush()); err != nil {
				return err
			}
		}
	}
	return say(c.conn, m)
}

// hearCall reassembles a body from its parts, and dispatches the call or outcome.
func (l *Link) hearCall(m Message) error {
	if l.parts = append(l.parts, m.Part...); len(l.parts) > MaxCall {
		return fmt.Errorf("%w: a call of more than %d bytes", wire.ErrFrame, MaxCall)
	}
	join := func(body *string) {
		if len(m.Part) > 0 {
			*body, l.parts = string(l.parts), nil
		}
	}
	switch c := l.caller.Load(); {
	case c == nil:
	case m.Order != nil:
		join(&m.Order.Body)
		go c.answer(l.calls[m.Order.Action], *m.Order)
	case m.Outcome != nil:
		join(&m.Outcome.Body)
		if w, ok := c.waiting.LoadAndDelete(m.Outcome.N); ok {
			w.(chan wire.Outcome) <- *m.Outcome
		}
	}
	return nil
}

func say(c Conn, m Message) error {
	f, err := m.Frame()
	if err != nil {
		return err
	}
	return c.Send(f)
}

// UnknownCall reports whether the partner did nothing because its release doesn't know a call.
func UnknownCall(err error) bool {
	e, ok := errors.AsType[*api.Error](err)
	return ok && e.Status == http.StatusNotImplemented
}

// CallOr is Call with a fallback for a partner that doesn't know the call.
func CallOr[In, Out any](ctx context.Context, l *Link, name string, in In, older func(context.Context, *Link, In) (Out, error)) (Out, error) {
	out, err := Call[Out](ctx, l, name, in)
	if UnknownCall(err) {
		return older(ctx, l, in)
	}
	return out, err
}

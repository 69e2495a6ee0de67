package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

const (
	// headStart is how long the preferred host may still answer after the other one has.
	headStart = 500 * time.Millisecond
	// patience replaces it while the user has chosen that host, and its partner doesn't miss it.
	patience = 15 * time.Second
	// silentAfter is how long a host that its partner misses may take to show that it is alive.
	silentAfter = 2 * time.Second
)

// contact is how a host has answered at one of its addresses.
type contact struct {
	host    *member
	address string
	client  *api.Client
	status  api.Status
	err     error
}

// race asks both hosts for their status, at all their addresses at once, and returns want if it
// answers. With either, it returns the other host when want doesn't. The question changes nothing,
// so that a command's own requests go to one host only.
func (t *target) race(ctx context.Context, want *member, either bool) (contact, error) {
	ctx, cancel := context.WithTimeout(ctx, t.timeout)
	defer cancel()
	r := &racing{target: t, answers: make(chan contact), over: make(chan struct{}), asked: map[*api.Client]bool{}, pending: map[*member]int{}}
	defer close(r.over)
	r.askAll(ctx)
	var standby contact
	var failures []error
	var deadline time.Time
	var late <-chan time.Time
	for r.pending[want] > 0 || standby.host == nil && r.pending[t.other(want)] > 0 {
		var c contact
		select {
		case c = <-r.answers:
			r.pending[c.host]--
		case <-late:
			return t.accept(standby), nil
		}
		switch {
		case c.host == want && t.hasAnswered(c, either):
			if t.saved != nil && want != t.saved.Hosts[0] && c.status.Host.Peer == "" {
				return c, nil // a host that was taken out of the pair doesn't take the login along
			}
			return t.accept(c), nil
		case c.err != nil:
			if c.host == want {
				failures = slices.Insert(failures, 0, c.err)
			} else if either {
				failures = append(failures, c.err)
			}
			if o := t.other(c.host); o != nil && t.saved != nil && errors.Is(c.err, api.ErrOtherHost) {
				r.ask(ctx, o, c.address) // DHCP may have swapped their addresses
			}
			continue
		}
		standby = c
		h := c.status.Host
		partners := h.Peer != "" && (h.PeerFingerprint == "" || want.Fingerprint == "" || h.PeerFingerprint == want.Fingerprint)
		if partners {
			t.accept(c)
			r.askAll(ctx) // it may have told a new address
		}
		if !either {
			continue
		}
		wait := headStart
		if !partners || t.pinned && h.Session == "ok" {
			wait = patience
			r.again(ctx, c) // it may miss its partner in a moment
		}
		if at := time.Now().Add(wait); deadline.IsZero() || at.Before(deadline) {
			deadline, late = at, time.After(wait)
		}
	}
	if standby.host != nil {
		if t.accept(standby); either {
			return standby, nil
		}
	}
	if len(failures) == 0 {
		return contact{}, fmt.Errorf("the address of host %s isn't known yet", want.Name)
	}
	err := failures[0]
	for _, more := range failures[1:] {
		if more.Error() != failures[0].Error() {
			err = fmt.Errorf("%w; %w", err, more)
		}
	}
	return contact{}, err
}

// hasAnswered reports whether the command goes to c. A wrong token or key of a host that flags or
// the environment give is the user's mistake, which the other host must not hide.
func (t *target) hasAnswered(c contact, either bool) bool {
	refused := (*api.Error)(nil)
	if errors.As(c.err, &refused) && !refused.Foreign {
		return !either || t.saved == nil && refused.Status < http.StatusInternalServerError
	}
	return c.err == nil || t.saved == nil && errors.Is(c.err, api.ErrOtherHost)
}

// accept learns from an answer.
func (t *target) accept(c contact) contact {
	if c.err == nil {
		c.host.Last = c.address
		t.learn(c.host, c.status)
	}
	return c
}

// racing is the questions of one race.
type racing struct {
	target  *target
	answers chan contact
	over    chan struct{}
	asked   map[*api.Client]bool
	pending map[*member]int
}

func (r *racing) askAll(ctx context.Context) {
	for _, m := range r.target.hosts {
		for _, address := range m.addresses() {
			r.ask(ctx, m, address)
		}
	}
}

func (r *racing) ask(ctx context.Context, m *member, address string) {
	if client := r.target.client(m, address); !r.asked[client] {
		r.asked[client] = true
		r.pending[m]++
		go r.probe(ctx, contact{host: m, address: address, client: client})
	}
}

func (r *racing) again(ctx context.Context, c contact) {
	r.pending[c.host]++
	time.AfterFunc(dialAgain, func() { r.probe(ctx, c) })
}

func (r *racing) probe(ctx context.Context, c contact) {
	c.status, c.err = c.client.Status(ctx)
	select {
	case r.answers <- c:
	case <-r.over:
	}
}

// errSilent ends what waits for a host that has died.
var errSilent = errors.New("it has stopped answering, and its partner has lost it, too")

// whileAlive returns a context that ends with errSilent when the witness has lost its session with
// host, and host doesn't answer either. A host that dies closes no connection.
func whileAlive(ctx context.Context, host, witness *api.Client) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	state := func(c *api.Client) (api.Host, error) {
		ctx, cancel := context.WithTimeout(ctx, silentAfter)
		defer cancel()
		return c.Host(ctx)
	}
	go func() {
		for witness != nil {
			select {
			case <-ctx.Done():
				return
			case <-time.After(lookEvery):
			}
			if h, err := state(witness); err != nil || h.Peer == "" || h.Session == "ok" {
				continue
			}
			if _, err := state(host); err != nil && !errors.As(err, new(*api.Error)) {
				cancel(errSilent)
			}
		}
	}()
	return ctx, func() { cancel(nil) }
}

// route carries a command's requests to a pair. If the host fails, a GET is repeated at the one
// that answers then. Nothing else is ever sent again.
type route struct {
	mu     sync.Mutex
	target *target
	reader contact
	// writer has got a request that changes something. Only it knows how that goes on, so all
	// later requests go there, but those for the pair's status and jobs.
	writer *contact
}

// RoundTrip implements http.RoundTripper.
func (p *route) RoundTrip(r *http.Request) (*http.Response, error) {
	p.mu.Lock()
	to := p.reader
	if r.Method != http.MethodGet && p.writer == nil {
		p.writer = new(to)
	}
	repeatable := r.Method == http.MethodGet && (p.writer == nil || r.URL.Path == "/v1/status" || r.URL.Path == "/v1/jobs")
	if !repeatable {
		to = *p.writer
	}
	p.mu.Unlock()
	a, err := p.send(r, to)
	dial := (*net.OpError)(nil)
	switch {
	case err == nil, r.Context().Err() != nil, errors.Is(err, api.ErrOtherHost):
		return a, err
	case r.Method != http.MethodGet && !(errors.As(err, &dial) && dial.Op == "dial"):
		return nil, fmt.Errorf("%w; %w", err, errUncertain)
	case !repeatable:
		return nil, err
	}
	p.mu.Lock()
	to, lost := p.target.race(r.Context(), to.host, true)
	if lost == nil {
		p.reader = to
	}
	p.mu.Unlock()
	if lost != nil {
		return nil, err
	}
	return p.send(r, to)
}

var errUncertain = errors.New("the request may have been carried out, so it isn't sent again: see duet status")

func (p *route) send(r *http.Request, to contact) (*http.Response, error) {
	p.mu.Lock()
	witness := p.target.partnerClient(to.host)
	p.mu.Unlock()
	ctx, stop := whileAlive(r.Context(), to.client, witness)
	a, err := to.client.RoundTrip(r.WithContext(ctx))
	if err != nil {
		defer stop()
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	a.Body = watchedBody{a.Body, stop}
	return a, nil
}

// watchedBody ends the watch over its host when it is closed.
type watchedBody struct {
	io.ReadCloser
	stop func()
}

func (b watchedBody) Close() error {
	defer b.stop()
	return b.ReadCloser.Close()
}

// whileAnswering returns a context for a transfer of any length. It ends when the host hasn't
// answered for --timeout, also where there is no partner to witness that.
func (e env) whileAnswering(ctx context.Context) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	silence := time.AfterFunc(e.timeout+lookEvery, func() { cancel(fmt.Errorf("the host hasn't answered for %v", e.timeout)) })
	var asking sync.WaitGroup
	asking.Go(func() {
		defer silence.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-time.After(lookEvery):
			}
			if _, err := bounded(ctx, e.timeout/2, e.client.Host); err == nil || errors.As(err, new(*api.Error)) {
				silence.Reset(e.timeout + lookEvery)
			}
		}
	})
	return ctx, func() {
		cancel(nil)
		asking.Wait()
	}
}

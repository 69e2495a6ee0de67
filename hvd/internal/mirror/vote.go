package mirror

import (
	"context"
	"time"

	"github.com/duet-ft/duet/hvd/internal/mirror/core"
)

const (
	pollEvery    = time.Second
	witnessLimit = 5 * time.Second // for one poll or claim
)

// Witness is the third vote. Its methods are called concurrently.
type Witness interface {
	// Poll returns what it stores.
	Poll(context.Context) (core.Witness, error)
	// Claim reports whether the claim is granted, durably.
	Claim(context.Context, core.Claim) (bool, error)
	// String is its address, for people.
	String() string
}

// vote is what this host knows of the witness.
type vote struct {
	polled  bool
	address string // empty: there is no witness
	stored  core.Witness
	fault   string
	refused core.Claim // the last one that was
}

// pollWitness keeps looking at the witness, so that its absence shows before it is needed.
func (p *process) pollWitness(ctx context.Context) {
	for ok := true; ok; ok = sleep(ctx, pollEvery) {
		now := vote{polled: true}
		if w := p.Witness(); w != nil {
			var err error
			if now.stored, err = p.poll(ctx, w); err != nil {
				now.stored, now.fault = core.Witness{}, err.Error()
			}
			now.address = w.String()
		}
		p.do(func(*core.Node) {
			now.refused = p.vote.refused
			p.vote = now
			p.wake()
		})
	}
}

func (p *process) poll(ctx context.Context, w Witness) (core.Witness, error) {
	ctx, cancel := context.WithTimeout(ctx, witnessLimit)
	defer cancel()
	stored, err := w.Poll(ctx)
	var h core.Header
	p.do(func(*core.Node) { h = p.view().Header })
	if err == nil && h.Forced && h.State == core.Sole && h.Voter == stored.ID && stored.Term < h.Term {
		// Otherwise the host that was off could still get this term.
		_, err = w.Claim(ctx, core.Claim{Disk: h.Disk, Voter: h.Voter, Term: h.Term})
	}
	return stored, err
}

// claim asks for the vote whenever the disk needs it.
func (p *process) claim(ctx context.Context) {
	var c, before core.Claim
	var since time.Time // when c became necessary
	due := func(n *core.Node) (needed bool) {
		if n != nil && p.met && time.Now().After(p.parkedUntil) {
			c, needed = n.Claim()
		}
		if !needed || c != before {
			since, before = time.Now(), c
		}
		// A leader that lives asks first, since its sessions can continue.
		return needed && (n.View().Serving || time.Since(since) >= p.Heartbeat/2)
	}
	for p.await(ctx, due) {
		if c.Voter != c.Disk && p.Handicap != nil && time.Since(since) < p.Handicap() {
			sleep(ctx, p.Heartbeat)
			continue
		}
		granted, err := p.ask(ctx, c)
		p.do(func(n *core.Node) {
			switch {
			case granted && n != nil:
				n.Granted(c)
			case !granted && err == nil:
				p.vote.refused = c
			}
		})
		if !granted {
			p.awaitChange(ctx, c, err != nil)
		}
	}
}

// awaitChange pauses before a claim is repeated, unless another one is needed first.
func (p *process) awaitChange(ctx context.Context, c core.Claim, soon bool) {
	pause := pollEvery
	if soon {
		pause = 2 * p.Heartbeat
	}
	ctx, cancel := context.WithTimeout(ctx, pause)
	defer cancel()
	p.await(ctx, func(*core.Node) bool { return p.view().Term != c.Term })
}

func (p *process) ask(ctx context.Context, c core.Claim) (bool, error) {
	if c.Voter == c.Disk {
		return true, nil
	}
	w := p.Witness()
	if w == nil {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, witnessLimit)
	defer cancel()
	granted, err := w.Claim(ctx, c)
	return granted && err == nil, err
}

// nextVoter returns who is to vote in the next term: a witness once both hosts reach it, or without
// one the disk of the host with the first name. Until then it stays as it is. p.mu is held.
func (p *process) nextVoter(h core.Header) core.ID {
	other := p.partnerReport()
	switch {
	case !p.vote.polled || other.Header == nil:
	case p.vote.address == "" && p.self < p.partner:
		return h.Disk
	case p.vote.address == "":
		return other.Header.Disk
	case p.vote.fault == "" && p.vote.stored.ID == other.Witness:
		return other.Witness
	}
	return h.Voter
}

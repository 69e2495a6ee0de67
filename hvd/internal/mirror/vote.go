package mirror

import (
	"context"
	"errors"
	"fmt"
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

// forgetting is the last time that the witness was found to have lost this host's vote.
type forgetting struct {
	at    time.Time
	lasts bool
}

var errGivenAway = errors.New("it has forgotten this host's vote, and has granted it to the other disk as well")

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

// poll also has the witness store the votes that it lacks: rule R11.
func (p *process) poll(ctx context.Context, w Witness) (core.Witness, error) {
	ctx, cancel := context.WithTimeout(ctx, witnessLimit)
	defer cancel()
	var granted, held core.Claim // from before the poll, which may be older than a new grant
	p.do(func(n *core.Node) {
		if granted = p.saved.Vote; n != nil {
			held = n.Holds()
		}
	})
	stored, err := w.Poll(ctx)
	if err != nil {
		return stored, err
	}
	_, kept := stored.Vote(granted)
	givenAway := granted == held && granted.Voter == stored.ID && granted.Term == stored.Term && !kept
	p.do(func(*core.Node) { p.noteForgetting(stored.Lacks(granted) || givenAway) })
	if givenAway {
		return stored, errGivenAway
	}
	for _, c := range []core.Claim{granted, held} {
		if !stored.Lacks(c) {
			continue
		}
		if _, err := p.ask(ctx, c); err != nil {
			return stored, fmt.Errorf("it lacks this host's vote, and can't store it: %w", err)
		}
		stored, _ = stored.Vote(c)
	}
	return stored, nil
}

// noteForgetting takes what a poll has found. p.mu is held.
func (p *process) noteForgetting(forgotten bool) {
	if forgotten && !p.forgot.lasts {
		p.forgot.at = time.Now().UTC()
		p.say(fmt.Sprintf("the witness has forgotten its vote for term %d", p.saved.Vote.Term))
	}
	p.forgot.lasts = forgotten
}

// voted returns the latest term that a voter is known to have granted. p.mu is held.
func (p *process) voted(voter core.ID) uint64 {
	if p.vote.stored.ID != voter {
		return 0
	}
	return p.vote.stored.Term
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
	if !granted || err != nil {
		return false, err
	}
	p.do(func(*core.Node) { p.saved.Vote = c })
	return true, nil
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

package nativetest

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/internal/judge"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

var drawsFlag = flag.Int("draws", 40, "TestOwnersAndFaults: how many actions and faults")

const (
	// drawsPerPair keeps a history short enough to read, and to play again.
	drawsPerPair = 40
	// drawsPerRound come between two complete repairs. Else the VM would seldom be protected.
	drawsPerRound = 5
	// maxHeld is how many draws stay in effect while the next one is made.
	maxHeld = 2
)

// TestOwnersAndFaults draws what owners do and what breaks (draws_test.go), on top of each other.
// Package judge watches (site_test.go). Each pair has a seed of its own: an odd one protects by
// lockstep, an even one by checkpoints. A seed repeats a history only as far as the timing is
// alike.
func TestOwnersAndFaults(t *testing.T) {
	tier.In(t, "ci")
	seed, each := drawSeed(t), min(drawsPerPair, max(1, *drawsFlag / *pairsFlag))
	places := make(chan struct{}, *pairsFlag)
	var all sync.WaitGroup
	for left := *drawsFlag; left > 0; left, seed = left-each, seed+1 {
		places <- struct{}{}
		seed := seed
		all.Go(func() {
			defer func() { <-places }()
			t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
				s := newSite(t, seed, *targetFlag, "")
				for n := min(each, left); n > 0; n -= drawsPerRound {
					s.play(min(n, drawsPerRound))
					s.repairAll()
				}
				check(t, s.follow("5s", "snapshot a", "backup b")) // after all that, jobs must still succeed
			})
		})
	}
	all.Wait()
}

// episode is one draw, from its start to its repair. It has a goroutine of its own.
type episode struct {
	*site
	draw
	host   int
	random *rand.Rand

	proceed            func() // lets the next draw be made
	release            func()
	released, finished context.Context
	waitsFor           atomic.Value
}

func (e *episode) String() string { return e.name + " " + pairlab.Names[e.host] }

// hold keeps things as they are, while further draws are made.
func (e *episode) hold() {
	e.proceed()
	<-e.released.Done()
	e.log("end of %v", e)
}

// begin starts a draw, unless that needs what another one uses.
func (s *site) begin(d draw, host int) bool {
	s.episodes = slices.DeleteFunc(s.episodes, func(e *episode) bool { return e.finished.Err() != nil })
	taken := slices.ContainsFunc(s.episodes, func(e *episode) bool {
		return e.uses&d.uses&ofPair != 0 || e.uses&d.uses != 0 && e.host == host
	})
	if taken || d.needs != nil && !d.needs(s, host) {
		return false
	}
	e := &episode{site: s, draw: d, host: host, random: rand.New(rand.NewPCG(s.random.Uint64(), 0))}
	finished, finish := context.WithCancel(s.ctx)
	begun, proceed := context.WithCancel(finished)
	e.finished, e.proceed = finished, proceed
	e.released, e.release = context.WithCancel(finished)
	s.episodes = append(s.episodes, e)
	s.log("draw: %v", e)
	s.running.Go(func() {
		defer finish()
		d.run(e)
	})
	<-begun.Done()
	return true
}

// play makes so many draws.
func (s *site) play(count int) {
	draws := s.draws()
	if s.random.IntN(3) == 0 { // these need a healthy pair, and would seldom be drawn otherwise
		bad := slices.DeleteFunc(slices.Clone(draws), func(d draw) bool { return !slices.Contains(badDays, d.name) })
		d, host := bad[s.random.IntN(len(bad))], s.random.IntN(2)
		s.await(func() bool { return s.begin(d, host) })
		count--
	}
	for _, rare := range [][]draw{sectorDays, lastingDraws} { // So do these.
		if s.Mirrored() && count > 0 && s.random.IntN(2) == 0 {
			d, host := rare[s.random.IntN(len(rare))], s.random.IntN(2)
			s.await(func() bool { return s.begin(d, host) })
			count--
		}
	}
	for count > 0 && s.ctx.Err() == nil {
		held := slices.DeleteFunc(slices.Clone(s.episodes), func(e *episode) bool { return e.released.Err() != nil })
		if len(held) > s.random.IntN(maxHeld+1) {
			held[s.random.IntN(len(held))].release()
		} else {
			for s.ctx.Err() == nil && !s.begin(draws[s.random.IntN(len(draws))], s.random.IntN(2)) {
			}
			count--
		}
		// The next step comes in the middle of the hosts' reaction, or after it. Now and then an
		// outage lasts until the status must show it.
		pause := time.Second
		if s.random.IntN(8) == 0 { // past the hosts' timeouts
			pause = 14 * time.Second
		}
		s.sleep(time.Duration(s.random.Int64N(int64(pause))))
		switch n := s.random.IntN(40); {
		case n == 0:
			writes, begun := s.counts().Writes, time.Now()
			s.await(func() bool { return s.counts().Writes > writes || time.Since(begun) > judge.GreenFor+2*statusEvery })
			fallthrough
		case n < 28:
			s.settle()
		}
	}
}

func (s *site) settle() { s.await(func() bool { return ask(s, (*judge.Judge).Settled) }) }

// repairAll ends all draws, and waits until the pair is clean.
func (s *site) repairAll() {
	s.settle()
	for _, e := range s.episodes {
		e.release()
	}
	for clean := false; !clean && s.sleep(time.Second); {
		has := s.inventory()
		s.tell(func(j *judge.Judge) { clean = j.Clean(time.Now(), has) })
	}
}

func (s *site) verdict() error {
	if s.Mirrored() {
		s.readArchive()
		s.compareDisks()
	}
	err, n := context.Cause(s.ctx), s.counts()
	s.log("judged: %+v", n)
	if err != nil {
		return fmt.Errorf("seed %d: %w\n%s", s.seed, err, s.describe())
	}
	if n.Writes == 0 || n.Probes == 0 || n.Green == 0 || n.Compared == 0 {
		return errors.New("the judge had nothing to judge")
	}
	return nil
}

func (s *site) inventory() (has judge.Inventory) {
	for _, e := range s.episodes {
		if e.finished.Err() == nil {
			has.Pending = append(has.Pending, fmt.Sprint(e, ": ", e.waitsFor.Load()))
		}
	}
	if len(has.Pending) > 0 {
		return has
	}
	ctx, cancel := context.WithTimeout(s.ctx, judge.ServedWithin)
	defer cancel()
	err := s.OnVolume(ctx, func(v *volume.Volume) (err error) {
		has.Contents, err = v.Contents(ctx)
		return err
	})
	for host := 0; host < 2 && err == nil; host++ {
		has.Jobs[host], err = s.api(host).Jobs(ctx)
	}
	if err != nil {
		has.Pending = []string{err.Error()}
	}
	return has
}

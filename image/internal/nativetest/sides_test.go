package nativetest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/duet-ft/duet/image/pairlab"
)

// The places of a VM's primary that benchmarks compare.
const (
	onRelease  = "release" // hosts of the last release, on istgt
	onIstgt    = "istgt"
	onLeader   = "leader" // of the mirror
	onFollower = "follower"
)

// side is a fast pair whose protected guest runs in one of those places.
type side struct {
	rig
	place, host string
	programs    processes // such as "primary broker"
}

func startSide(b *testing.B, place string, cfg pairlab.Config) *side {
	cfg.Fast, cfg.HostConfig = true, patient
	switch place {
	case onRelease:
		cfg.Native = releasedProgram(b, "host")
	case onLeader, onFollower:
		cfg.Target = pairlab.Mirror
	}
	ctx, pair := startHosts(b, cfg)
	s := &side{place: place, host: "a", programs: processes{}}
	if pair.Mirrored() {
		leader, err := pair.WaitMirrored(ctx)
		check(b, err)
		if (leader == s.host) != (place == onLeader) {
			s.host = "b"
		}
	}
	check(b, pair.StartGuest(ctx, s.host), errorOf(pair.WaitProtected(ctx)))
	s.rig = rig{b, ctx, pair, newCardOn(pair, s.host)}
	for role, host := range map[string]string{"primary ": s.host, "secondary ": pair.Peer(s.host)} {
		for pid, program := range pair.Host(host).Native().Programs() {
			s.programs[pid] = role + program
		}
	}
	return s
}

// verify fails unless the guest is still in its place, and its replicas have agreed.
func (s *side) verify() {
	if primary, err := s.pair.WaitProtected(s.ctx); err != nil || primary != s.host {
		s.Fatalf("the guest has moved to host %s: %v", primary, err)
	}
	if s.pair.Mirrored() {
		if leader, err := s.pair.WaitMirrored(s.ctx); err != nil || (leader == s.host) != (s.place == onLeader) {
			s.Fatalf("the lead has moved to host %s: %v", leader, err)
		}
	}
	checkNoDivergence(s.ctx, s, s.pair)
}

func (s *side) sleep(d time.Duration) { check(s, pairlab.Sleep(s.ctx, d)) }

func (s *side) dialClients(n int) (sessions []session) {
	for range n {
		sessions = append(sessions, s.dial())
	}
	return sessions
}

// committing is clients at work.
type committing struct {
	commits atomic.Int64
	stop    func() // waits for the commits under way
}

// commit has each session count a key up, with pauses of that average length.
func (s *side) commit(sessions []session, pause time.Duration) *committing {
	var all errgroup.Group
	ctx, cancel := context.WithCancel(s.ctx)
	c := &committing{stop: func() {
		cancel()
		check(s, all.Wait())
	}}
	for i, client := range sessions {
		all.Go(func() error {
			for last := 0; ctx.Err() == nil; c.commits.Add(1) {
				reply, err := client.do(fmt.Sprint("INCR key", i))
				n, _ := strconv.Atoi(strings.TrimPrefix(reply, ":"))
				if n == 0 || last > 0 && n != last+1 {
					return fmt.Errorf("%q after %d: %v", reply, last, err)
				}
				last = n
				if pause > 0 {
					time.Sleep(pause/2 + rand.N(pause))
				}
			}
			return nil
		})
	}
	return c
}

// samples are by what was measured.
type samples map[string][]float64

func (s samples) add(what string, x float64) { s[what] = append(s[what], x) }

// over divides each sample by the baseline's of the same turn.
func over(list, baseline []float64) (ratios []float64) {
	for i := range min(len(list), len(baseline)) {
		ratios = append(ratios, list[i]/baseline[i])
	}
	return ratios
}

// show prints the median of samples, their range and the goal, if there is one. The package
// testing would cut a benchmark's log after ten lines.
func show(b *testing.B, what string, list []float64, goal string) {
	b.ReportMetric(0, "ns/op")
	if len(list) == 0 {
		return
	}
	median, digits := middle(slices.Clone(list)), 2
	if median >= 20 {
		digits = 0
	}
	line := fmt.Sprintf("%-66s %7.*f", what, digits, median)
	if len(list) > 1 {
		line += fmt.Sprintf("  (%.*f to %.*f)", digits, slices.Min(list), digits, slices.Max(list))
	}
	if goal != "" {
		line += "  goal: " + goal
	}
	fmt.Println(strings.TrimPrefix(b.Name(), "BenchmarkAtSize")+":", line)
}

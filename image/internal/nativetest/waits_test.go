package nativetest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/internal/modelguest"
	"github.com/duet-ft/duet/image/lab"
	"github.com/duet-ft/duet/image/lab/ether"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/target/proxy"
	"github.com/duet-ft/duet/image/tier"
)

func dialPaced(ctx context.Context, t testing.TB, pair *pairlab.Pair, pace modelguest.Pace) session {
	return dial(ctx, t, func(ctx context.Context) (net.Conn, error) {
		return pair.Lab.Net.DialModelPaced(ctx, pairlab.GuestNumber, pace)
	})
}

// dialOnce connects a client that never repeats a request, so a test hangs if a frame is lost.
func dialOnce(ctx context.Context, t testing.TB, pair *pairlab.Pair) session {
	var connected atomic.Bool
	defer connected.Store(true)
	return dialPaced(ctx, t, pair, func(waited time.Duration) time.Duration {
		if connected.Load() {
			return time.Hour
		}
		return modelguest.Eager(waited)
	})
}

// awaitAddress waits until the switch sends the guest's frames to a host.
func awaitAddress(ctx context.Context, t testing.TB, pair *pairlab.Pair, host string) {
	t.Helper()
	mac, err := net.ParseMAC(lab.MAC(pairlab.GuestNumber))
	check(t, err, pair.Wait(ctx, time.Millisecond, "the guest's address at host "+host, func(context.Context) (bool, string) {
		return pair.Lab.Net.Hub.Location(ether.MAC(mac)) == pair.Host(host).Port, "it is elsewhere"
	}))
}

// ask sends a command, and returns a function that waits for the answer.
func (s session) ask(command, want string) func() error {
	var answer errgroup.Group
	answer.Go(func() error { return s.expect(command, want) })
	return answer.Wait
}

// A request that is sent once, while the primary hangs, is answered without a retransmission.
func TestClientsAreAnsweredAtTheTakeover(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	for _, cpus := range []int{1, 4} {
		ctx, pair := startPair(t, pairlab.Config{CPUs: cpus, HostConfig: patient})
		client := dialOnce(ctx, t, pair)
		check(t, client.expect("INCR n", ":1"))
		// Without the volume there is no takeover yet, however late this test sends its request.
		pair.Proxy("b").Set(proxy.Mode{Stall: true})
		check(t, pair.SetFrozen("a", true))
		awaitAddress(ctx, t, pair, "b")
		sent := pair.Host("b").Port.Counters(ether.ToMachine).Frames
		answer := client.ask("INCR n", ":2")
		check(t, pair.Wait(ctx, time.Millisecond, "the request", func(context.Context) (bool, string) {
			return pair.Host("b").Port.Counters(ether.ToMachine).Frames > sent, ""
		}))
		pair.Proxy("b").Set(proxy.Mode{})
		check(t, answer(), pair.Close())
	}
}

// awaitRefusals waits until the volume has refused so many more of host a's writes.
func awaitRefusals(ctx context.Context, t *testing.T, pair *pairlab.Pair, n uint64) {
	t.Helper()
	n += pair.Proxy("a").Counts().Refused
	check(t, pair.Wait(ctx, 10*time.Millisecond, "a write's retries", func(context.Context) (bool, string) {
		return pair.Proxy("a").Counts().Refused >= n, ""
	}))
}

// The primary can't undo a draw while its output waits, here for a full volume, and on starved
// hosts for the secondary. Until then the secondary has to relay what it gets.
func TestFalseSuspicionLosesNoFrame(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	ctx, pair := startPair(t, pairlab.Config{HostConfig: patient})
	first, second := dialOnce(ctx, t, pair), dialOnce(ctx, t, pair)
	pair.Proxy("a").Set(proxy.Mode{Refuse: proxy.Full})
	waiting := first.ask("INCR n", ":1")
	awaitRefusals(ctx, t, pair, 1)
	check(t, pair.SetFrozen("a", true))
	awaitAddress(ctx, t, pair, "b")
	check(t, pair.SetFrozen("a", false))
	awaitRefusals(ctx, t, pair, 10) // two seconds
	relayed := second.ask("INCR n", ":2")
	awaitRefusals(ctx, t, pair, 1)
	pair.Proxy("a").Set(proxy.Mode{})
	check(t, waiting(), relayed())
	if on, err := pair.WaitProtected(ctx); on != "a" || err != nil {
		t.Errorf("the guest is protected on host %q: %v", on, err)
	}
}

// The secondary is unfit for half a minute after its own cable was out, so the VM can't move.
func TestDetourKeepsTheOutputRule(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	ctx, pair := startPair(t, pairlab.Config{HostConfig: patient})
	client := dialOnce(ctx, t, pair)
	unfit := func(reason api.Reason) error {
		return pair.Wait(ctx, 10*time.Millisecond, "host b to be unfit", func(ctx context.Context) (bool, string) {
			s, err := pair.API("a").Status(ctx)
			return s.Partner != nil && s.Partner.UnfitReason == reason, fmt.Sprint(err)
		})
	}
	check(t, pair.WaitFit(ctx), pair.Host("b").Plug(ctx, pairlab.ManagementNIC, false), unfit(api.ReasonNoCarrier))
	check(t, pair.Host("b").Plug(ctx, pairlab.ManagementNIC, true), unfit(api.ReasonNetworkUnsteady))
	check(t, pair.Host("a").Plug(ctx, pairlab.ManagementNIC, false))
	awaitAddress(ctx, t, pair, "b")
	check(t, client.expect("INCR n", ":1"))

	// The secondary executes this request, but its answer has to wait for the volume.
	pair.Proxy("a").Set(proxy.Mode{Refuse: proxy.Full})
	var early atomic.Bool
	var answer errgroup.Group
	answer.Go(func() error {
		defer early.Store(true)
		return client.expect("INCR n", ":2")
	})
	awaitRefusals(ctx, t, pair, 2)
	if early.Load() {
		t.Error("on a detour, a client is answered before its write is on the volume")
	}
	pair.Proxy("a").Set(proxy.Mode{})
	check(t, answer.Wait())

	check(t, pair.Kill("a"))
	check(t, dial(ctx, t, pair.Dial).expect("INCR n", ":3"))
}

// BenchmarkAtSizeClientsWait is the failover table. Eight clients back off as Linux's TCP does. A
// ninth repeats every 25 ms, and so shows for how long the VM is away.
func BenchmarkAtSizeClientsWait(b *testing.B) {
	stall := func(ctx context.Context, pair *pairlab.Pair) error {
		return errors.Join(pair.SetFrozen("a", true), pairlab.Sleep(ctx, 250*time.Millisecond), pair.SetFrozen("a", false))
	}
	for _, f := range []struct {
		name, goal string
		apply      func(context.Context, *pairlab.Pair) error
		lasts      time.Duration
	}{
		{"power", "", func(_ context.Context, p *pairlab.Pair) error { return p.Kill("a") }, time.Second},
		{"process", "", func(ctx context.Context, p *pairlab.Pair) error { return p.Host("a").KillLargest(ctx) }, time.Second},
		{"hang", "600", func(_ context.Context, p *pairlab.Pair) error { return p.SetFrozen("a", true) }, time.Second},
		{"cable", "300", func(ctx context.Context, p *pairlab.Pair) error {
			return p.Host("a").Plug(ctx, pairlab.ManagementNIC, false)
		}, 3 * time.Second}, // beyond the switchover
		{"stall", "", stall, time.Second},
	} {
		b.Run(f.name, func(b *testing.B) {
			var away, waits []float64
			for range 5 {
				ctx, pair := startPair(b, pairlab.Config{CPUs: *cpusFlag})
				check(b, pair.WaitFit(ctx))
				longest := longestWaits(ctx, b, pair, func() {
					// Linux reports a lost carrier up to a second late if another link has just changed.
					check(b, pairlab.Sleep(ctx, 1100*time.Millisecond+rand.N(200*time.Millisecond)))
					check(b, f.apply(ctx, pair), pairlab.Sleep(ctx, f.lasts))
				})
				away, waits = append(away, longest[0]), append(waits, slices.Max(longest[1:]))
				check(b, pair.Close())
			}
			show(b, "longest wait of a client that repeats every 25 ms", away, "")
			show(b, "longest wait of clients that back off, ms", waits, f.goal)
		})
	}
}

// BenchmarkAtSizeStarvedHosts compares this build with the last release on hosts that stand still
// for two thirds of the time, and so suspect each other falsely all the while.
func BenchmarkAtSizeStarvedHosts(b *testing.B) {
	for _, build := range []struct{ name, program string }{{"release", releasedProgram(b, "host")}, {"new", ""}} {
		b.Run(build.name, func(b *testing.B) {
			var lost, waits []float64
			for range 3 {
				ctx, pair := startPair(b, pairlab.Config{Native: build.program, HostConfig: patient})
				check(b, pair.WaitFit(ctx))
				var clients []session
				for range 10 {
					clients = append(clients, dialOnce(ctx, b, pair))
				}
				stop, n := starve(ctx, b, pair), 0.0
				for _, c := range clients { // one by one, since an answer brings the address back
					check(b, pairlab.Sleep(ctx, 500*time.Millisecond), c.conn.SetDeadline(time.Now().Add(3*time.Second)))
					if c.expect("PING", "+PONG") != nil {
						n++
					}
				}
				longest := longestWaits(ctx, b, pair, func() {
					check(b, pair.Host("a").Plug(ctx, pairlab.ManagementNIC, false), pairlab.Sleep(ctx, 5*time.Second))
				})
				stop()
				lost, waits = append(lost, n), append(waits, slices.Max(longest[1:]))
				check(b, pair.Close())
			}
			show(b, "requests lost of 10, without a fault", lost, "0")
			show(b, "longest wait at a pulled cable, ms", waits, "the release's")
		})
	}
}

// starve freezes both hosts again and again, until stop is called.
func starve(ctx context.Context, b *testing.B, pair *pairlab.Pair) (stop func()) {
	var over atomic.Bool
	var all errgroup.Group
	for _, host := range pairlab.Names {
		all.Go(func() (err error) {
			for err == nil && !over.Load() {
				err = errors.Join(pair.SetFrozen(host, true), pairlab.Sleep(ctx, rand.N(300*time.Millisecond)),
					pair.SetFrozen(host, false), pairlab.Sleep(ctx, rand.N(150*time.Millisecond)))
			}
			return err
		})
	}
	return func() {
		over.Store(true)
		check(b, all.Wait())
	}
}

// longestWaits has nine clients commit while during runs, and returns each one's longest wait in ms.
func longestWaits(ctx context.Context, b *testing.B, pair *pairlab.Pair, during func()) []float64 {
	longest := make([]float64, 9)
	var over atomic.Bool
	var all errgroup.Group
	for i := range longest {
		pace := modelguest.BackOff
		if i == 0 {
			pace = modelguest.Eager
		}
		client := dialPaced(ctx, b, pair, pace)
		all.Go(func() error {
			for n := 1; !over.Load(); n++ {
				begun := time.Now()
				if err := client.expect(fmt.Sprint("INCR key", i), fmt.Sprint(":", n)); err != nil {
					return err
				}
				longest[i] = max(longest[i], time.Since(begun).Seconds()*1000)
				time.Sleep(10*time.Millisecond + rand.N(20*time.Millisecond))
			}
			return nil
		})
	}
	during()
	over.Store(true)
	check(b, all.Wait())
	return longest
}

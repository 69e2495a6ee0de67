package nativetest

import (
	"context"
	"slices"
	"testing"
	"time"

	protocol "github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/vmproc/upkeep"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/lab/ether"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

// TestTransfersTakeTurns lets a host return to six VMs that have a start order.
func TestTransfersTakeTurns(t *testing.T) {
	tier.In(t, "ci")
	after := map[string]string{"twin": "guest", "guest6": "guest", "guest3": "twin", "guest5": "twin", "guest4": "guest3"}
	order := []string{"guest", "guest6", "twin", "guest3", "guest5", "guest4"}
	ctx, pair := startPair(t, pairlab.Config{
		Guests: len(order), HostConfig: func(c *hostcfg.Config) { c.StallLimitMS = 2000 },
		Define: func(d *volume.Definition) {
			if other := after[d.Name]; other != "" {
				d.Start = &volume.Start{After: []string{other}}
			}
		},
	})
	for _, guest := range pair.Guests() {
		until(ctx, t, guest, "a", "a guest too old to bypass the queue", func(vm api.VM) bool {
			return time.Duration(vm.ClockNS) > 6*time.Second
		})
	}
	pair.Cable.B.SetDelay(ether.FromMachine, 100*time.Millisecond) // so that transfers overlap
	// The order holds only for VMs whose processes come up close together. On a computer that was
	// too slow for that, or to see the queue, the host returns once more.
	for {
		since, seen := hostReturns(ctx, t, pair)
		begun, most := transfers(ctx, t, pair, since)
		if most > 2 {
			t.Fatalf("%d transfers at once", most)
		}
		var got []string
		for _, e := range begun {
			got = append(got, e.VM)
		}
		t.Logf("transfers began in the order %v, %d at once; the queue was seen: %t", got, most, seen)
		if slices.Equal(got, order) && most == 2 && seen {
			return
		}
		for i, vm := range order { // only the first one out of order tells
			if got[i] == vm {
				continue
			}
			there, err := pair.API("b").EventsSince(ctx, since, got[i])
			check(t, err)
			up := slices.IndexFunc(there, func(e api.Event) bool { return e.Reason == protocol.ReasonWaitsForPeer })
			if up < 0 {
				t.Fatalf("host b doesn't tell when the process of %s came up", got[i])
			}
			if waited := begun[i].At.Sub(there[up].At); waited < upkeep.YieldFor {
				t.Fatalf("%s went before %s after only %v", got[i], vm, waited)
			}
			break
		}
	}
}

// hostReturns kills host b and starts it again, at since, and waits until all VMs are protected.
// seen says that the status had a VM that waited for its turn meanwhile.
func hostReturns(ctx context.Context, t *testing.T, pair *pairlab.Pair) (since time.Time, seen bool) {
	check(t, pair.Kill("b"))
	for _, guest := range pair.Guests() {
		until(ctx, t, guest, "a", "the VM to run alone", func(vm api.VM) bool { return vm.Role == "solo" })
	}
	since = time.Now()
	check(t, pair.Boot("b"), pair.Wait(ctx, 50*time.Millisecond, "all to be protected", func(ctx context.Context) (bool, string) {
		s, err := pair.API("a").Status(ctx)
		seen = seen || slices.ContainsFunc(s.VMs, func(v api.VMStatus) bool { return v.CopyQueued && v.Is == api.IsCopying })
		return err == nil && !slices.ContainsFunc(s.VMs, func(v api.VMStatus) bool { return !v.Protected }), s.Sentence
	}))
	return since, seen
}

// transfers returns the events by which host a began state transfers, and how many ran at once.
func transfers(ctx context.Context, t *testing.T, pair *pairlab.Pair, since time.Time) (begun []api.Event, most int) {
	var events []api.Event
	check(t, pair.Wait(ctx, 50*time.Millisecond, "the events of all VMs", func(ctx context.Context) (bool, string) {
		events, _ = pair.API("a").EventsSince(ctx, since, "") // else the next time
		return !slices.ContainsFunc(pair.Guests(), func(g *pairlab.Pair) bool {
			return !slices.ContainsFunc(events, func(e api.Event) bool { return e.VM == g.GuestName() && e.Role == "primary" })
		}), ""
	}))
	slices.SortStableFunc(events, func(a, b api.Event) int { return a.At.Compare(b.At) })
	running := 0
	for _, e := range events {
		if e.Reason == protocol.ReasonSeeding {
			begun, running = append(begun, e), running+1
		} else if e.From == "seeding" {
			running--
		}
		most = max(most, running)
	}
	return begun, most
}

package nativetest

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/image/internal/modelguest"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/target/proxy"
	"github.com/duet-ft/duet/image/tier"
)

func check(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// until waits until the guest on a host is as wanted.
func until(ctx context.Context, t testing.TB, pair *pairlab.Pair, host, what string, wanted func(api.VM) bool) (vm api.VM) {
	t.Helper()
	check(t, pair.Wait(ctx, 50*time.Millisecond, what, func(ctx context.Context) (bool, string) {
		var err error
		vm, err = pair.VM(ctx, host)
		return err == nil && wanted(vm), pairlab.Describe(vm, err)
	}))
	return vm
}

// TestSwitchoverOnSlowVolume: the new primary needs longer than pair.Config.LinkPatience to read
// and flush the arbiter block, and the former one must not take the VM back.
func TestSwitchoverOnSlowVolume(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	ctx, pair := startPair(t, pairlab.Config{})
	before, err := pair.VM(ctx, "a")
	check(t, err)
	pair.Proxy("a").Set(proxy.Mode{Delay: 100 * time.Millisecond})
	pair.Proxy("b").Set(proxy.Mode{Delay: 250 * time.Millisecond})
	_, err = pair.API("a").Act(ctx, pairlab.Guest, "switchover")
	check(t, err)
	if vm, err := pair.VM(ctx, "b"); err != nil || vm.Role != "primary" {
		t.Errorf("the switchover is reported as done, and host b has %s", pairlab.Describe(vm, err))
	}
	primary, err := pair.WaitProtected(ctx)
	check(t, err)
	after, err := pair.VM(ctx, primary)
	if check(t, err); primary != "b" || after.Epoch != before.Epoch+1 {
		t.Errorf("host %s has the VM in epoch %d, want b in %d", primary, after.Epoch, before.Epoch+1)
	}
}

// TestStallLimit follows host.json's setting, and the cable's carrier, to the protocol.
func TestStallLimit(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	const limitMS = 2000
	ctx, pair := startPair(t, pairlab.Config{HostConfig: func(c *hostcfg.Config) { c.StallLimitMS = limitMS }})
	detection := func(survivor string) float64 {
		return until(ctx, t, pair, survivor, "a failover", func(vm api.VM) bool { return vm.Live && vm.Failover != nil }).Failover.DetectionMS
	}
	check(t, pair.Host("a").Freeze(ctx))
	if ms := detection("b"); ms < limitMS {
		t.Errorf("a host that stalls is suspected after %.0f ms", ms)
	}
	check(t, pair.Host("a").Thaw(ctx))
	_, err := pair.WaitProtected(ctx)
	check(t, err, pair.Kill("b"))
	if ms := detection("a"); ms >= limitMS {
		t.Errorf("a host whose cable has lost its carrier is suspected only after %.0f ms", ms)
	}
}

// TestBusyGuest fails over a guest that never halts, so that inputs need a trap or a resync.
func TestBusyGuest(t *testing.T) {
	tier.In(t, "ci")
	ctx, pair := startPair(t, pairlab.Config{})
	before, err := pair.Info(ctx)
	check(t, err)
	for _, spin := range []modelguest.Spin{modelguest.Traps, modelguest.Computes} {
		primary, err := pair.WaitProtected(ctx)
		check(t, err, pair.SetLoad(ctx, modelguest.Load{Pages: 1000, Blocks: 2, Spin: spin}))
		until(ctx, t, pair, primary, "the guest to be stopped for its inputs", func(vm api.VM) bool {
			stops := map[modelguest.Spin]uint64{modelguest.Traps: vm.Counters.AtTrap, modelguest.Computes: vm.Counters.AtResync}
			return stops[spin] >= 20
		})
		_, err = pair.WaitProtected(ctx)
		check(t, err, pair.Host(primary).KillLargest(ctx))
		until(ctx, t, pair, pair.Peer(primary), "a failover", func(vm api.VM) bool { return vm.Live })
		before, err = pair.SameGuest(ctx, before)
		check(t, err)
	}
	for _, host := range pairlab.Names {
		if events, err := pair.Divergences(ctx, host); err != nil || len(events) > 0 {
			t.Errorf("divergences on host %s: %v, %v", host, events, err)
		}
	}
}

// TestRecall asks a guest that never halts, so that its promised runs are recalled. A recall
// without an answer would end with the secondary being dropped.
func TestRecall(t *testing.T) {
	tier.In(t, "ci")
	ctx, pair := startPair(t, pairlab.Config{})
	before, err := pair.VM(ctx, "a")
	check(t, err)
	after := until(ctx, t, pair, "a", "two recalls", func(vm api.VM) bool {
		check(t, pair.SetLoad(ctx, modelguest.Load{Spin: modelguest.Traps}))
		return vm.Counters.Recalls >= 2
	})
	if after.Epoch != before.Epoch {
		t.Errorf("%s has become %s", pairlab.Describe(before, nil), pairlab.Describe(after, nil))
	}
	checkNoDivergence(ctx, t, pair)
}

// TestRebootAndPowerOff has a protected guest restart by itself, and then switch itself off.
func TestRebootAndPowerOff(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	ctx, pair := startPair(t, pairlab.Config{})
	before, err := pair.Info(ctx)
	check(t, err)
	_, err = pair.Reboot(ctx, before)
	check(t, err)
	_, err = pair.WaitProtected(ctx)
	check(t, err, pair.Shutdown(ctx), pair.Fsck(ctx))
}

// TestDroppedCopyKeepsMemory checks that a secondary that was dropped after a stall is sent only
// the pages that differ.
func TestDroppedCopyKeepsMemory(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	ctx, pair := startPair(t, pairlab.Config{})
	check(t, pair.Host("b").Freeze(ctx))
	until(ctx, t, pair, "a", "the primary to go on alone", func(vm api.VM) bool { return vm.Role == "solo" })
	check(t, pair.Host("b").Thaw(ctx))
	_, err := pair.WaitProtected(ctx)
	check(t, err)
	if vm, err := pair.VM(ctx, "a"); err != nil || vm.Seed == nil || vm.Seed.Known < vm.Seed.Pages {
		t.Errorf("the dropped copy was sent more than it had: %+v, %v", vm.Seed, err)
	}
}

// TestUnprotectFreesMemory checks that the memory of the dropped copy is free for other VMs.
func TestUnprotectFreesMemory(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	ctx, pair := startPair(t, pairlab.Config{})
	secondary := until(ctx, t, pair, "b", "the secondary's usage", func(vm api.VM) bool { return vm.Usage != nil })
	check(t, pair.Alone(ctx))
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute) // unused memory expires after 10 anyway
	defer cancel()
	until(ctx, t, pair, "b", "the copy's memory to be freed", func(vm api.VM) bool {
		return vm.Usage != nil && vm.Usage.ResidentBytes+modelguest.MemoryMiB<<20/2 < secondary.Usage.ResidentBytes
	})
}

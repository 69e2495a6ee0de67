package boottest

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

// TestNodesAndIdleStates starts two VMs at once on hosts with two NUMA nodes. QEMU's CPUs have no
// idle states, so it reads the limit that the kernel would keep to.
func TestNodesAndIdleStates(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 2, Minutes: 4})
	const nodeMiB, held, unlimited = 768, `wakeup 10\.`, `wakeup 2000000000\.`
	cfg := guardedConfig(t)
	cfg.Twin, cfg.Processors, cfg.MemoryMiB, cfg.Extra = true, 4, 2*nodeMiB, []string{"-smp", "4,sockets=2,cores=2"}
	for n := range 2 {
		cfg.Extra = append(cfg.Extra, "-object", fmt.Sprintf("memory-backend-ram,id=ram%d,size=%dM", n, nodeMiB),
			"-numa", fmt.Sprintf("node,memdev=ram%d,cpus=%d-%d", n, 2*n, 2*n+1))
	}
	ctx, pair := startHosts(t, cfg)
	g := &guardedPair{&trial{ctx: ctx, pair: pair}, map[string]bool{}}
	primary, secondary := pairlab.Names[0], pairlab.Names[1]
	both := func(do func(vm *pairlab.Pair) error) {
		t.Helper()
		var all errgroup.Group
		for _, vm := range pair.Guests() {
			all.Go(func() error { return do(vm) })
		}
		if err := all.Wait(); err != nil {
			t.Fatal(err)
		}
	}
	const first, second = `CPUs 0-1; pages \d{4,} 0; `, `CPUs 2-3; pages 0 \d{4,}; `
	both(func(vm *pairlab.Pair) error { return vm.Alone(ctx) })
	both(func(vm *pairlab.Pair) error { return vm.StartGuest(ctx, primary) })
	before := g.awaitPlaces(t, primary, first, second, unlimited)

	both(func(vm *pairlab.Pair) error {
		_, err := pair.API(primary).Protect(ctx, vm.GuestName())
		if err == nil {
			_, err = vm.WaitProtected(ctx)
		}
		return err
	})
	g.awaitPlaces(t, primary, first, second, held)
	g.awaitPlaces(t, secondary, first, second, held)

	both(func(vm *pairlab.Pair) error { return vm.Alone(ctx) })
	g.awaitPlaces(t, secondary, `(?s)CPUs 0-3;.*CPUs 0-3;`, unlimited)
	if now := g.awaitPlaces(t, primary, first, second, unlimited); !slices.Equal(now, before) {
		t.Errorf("the VMs had %q, and have %q", before, now)
	}

	// A VM's processes are killed together, so this one ends well only if the VM survives a full node.
	g.command(t, fmt.Sprint("spill ", pairlab.Guest, " ", nodeMiB), "<nil>")
}

// awaitPlaces waits until what a host says of both VMs matches each pattern. It returns their
// CPUs. Further commands go to that host.
func (g *guardedPair) awaitPlaces(t *testing.T, host string, patterns ...string) (cpus []string) {
	t.Helper()
	g.primary = host
	g.until(t, fmt.Sprintf("host %s to show %q", host, patterns), func() (bool, string) {
		var said string
		for _, vm := range g.pair.Guests() {
			said += strings.Join(g.command(t, "placed "+vm.GuestName(), "<nil>"), " ")
		}
		for _, p := range patterns {
			if !regexp.MustCompile(p).MatchString(said) {
				return false, said
			}
		}
		t.Logf("host %s: %s", host, said)
		cpus = regexp.MustCompile(`CPUs [^;]*`).FindAllString(said, -1)
		return true, ""
	})
	return cpus
}

package nativetest

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/lab"
	"github.com/duet-ft/duet/image/lab/ether"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

// countFrames counts what leaves either host with the guest's MAC address.
func countFrames(pair *pairlab.Pair) *atomic.Int64 {
	var n atomic.Int64
	mac, _ := net.ParseMAC(lab.MAC(pairlab.GuestNumber))
	for _, name := range pairlab.Names {
		pair.Host(name).Port.Only(ether.FromMachine, func(frame []byte) bool {
			if bytes.HasPrefix(frame[6:], mac) {
				n.Add(1)
			}
			return true
		})
	}
	return &n
}

// TestDisconnectedCard has a client knock all the time. The guest starts disconnected, fails over,
// is connected, and is disconnected as its primary dies.
func TestDisconnectedCard(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	for _, cpus := range []int{0, 2} {
		t.Run(fmt.Sprint(cpus, " CPUs"), func(t *testing.T) {
			t.Parallel()
			ctx, pair := startHosts(t, pairlab.Config{CPUs: cpus, HostConfig: patient})
			check(t, awaitSession(ctx, pair))
			link := func(host string, up bool) {
				t.Helper()
				_, err := pair.API(host).Redefine(ctx, pairlab.Guest, fmt.Appendf(nil, `{"disconnected": %t}`, !up))
				check(t, err)
			}
			protected := func() string {
				primary, err := pair.WaitProtected(ctx)
				check(t, err)
				return primary
			}
			failOver := func(primary string) string {
				check(t, pair.Host(primary).KillVM(pairlab.Guest))
				until(ctx, t, pair, pair.Peer(primary), "a failover", func(vm api.VM) bool { return vm.Live })
				return protected()
			}
			link("a", false)
			frames, answered := countFrames(pair), make(chan error, 1)
			go func() { answered <- awaitAnswer(ctx, pair) }()
			check(t, pair.API("a").Start(ctx, pairlab.Guest))
			primary := failOver(protected())
			if n := frames.Load(); n > 0 || len(answered) > 0 {
				t.Fatalf("a disconnected guest has sent %d frames, and %d clients are done", n, len(answered))
			}

			before, err := pair.VM(ctx, primary)
			link(pair.Peer(primary), true)
			check(t, err, <-answered, pair.Keep(ctx, "connected"))
			if after, err := pair.VM(ctx, protected()); err != nil || after.Epoch != before.Epoch || frames.Load() == 0 {
				t.Errorf("epoch %d, and %d before; %d frames; %v", after.Epoch, before.Epoch, frames.Load(), err)
			}
			checkNoDivergence(ctx, t, pair)

			link(primary, false)
			primary = failOver(primary)
			frames.Store(0)
			go func() { answered <- awaitAnswer(ctx, pair) }()
			primary = failOver(primary)
			if n := frames.Load(); n > 0 || len(answered) > 0 {
				t.Fatalf("after a race with a failover it has sent %d frames, and %d clients are done", n, len(answered))
			}
			link(primary, true)
			failOver(primary)
			if check(t, <-answered); kept(ctx, t, pair) != "connected" {
				t.Error("the guest has lost its data")
			}
			checkNoDivergence(ctx, t, pair)
		})
	}
}

// awaitAnswer returns once the guest has answered a client.
func awaitAnswer(ctx context.Context, pair *pairlab.Pair) error {
	conn, err := pair.Dial(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	fmt.Fprint(conn, "PING\r\n")
	_, err = conn.Read(make([]byte, 16))
	return err
}

// TestRestoreTestLeavesTheAddressAlone runs the commands of the manual's restore test, beside an
// original that serves, from the pair's destination and from a folder.
func TestRestoreTestLeavesTheAddressAlone(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	ctx, pair := startPair(t, pairlab.Config{HostConfig: patient, FreeMiB: 64, Define: func(d *volume.Definition) {
		d.UpAddress, d.UpPort = "192.0.2.20", pairlab.RedisPort
	}})
	c := newComputer(ctx, t, pair)
	c.logIn(pair)
	setBackup(ctx, t, pair, startS3(t))
	check(t, pair.Keep(ctx, "original"))
	c.duet(0, "vm backup guest")
	c.duet(0, "vm backup guest backups")
	p, err := pair.API("b").PreviewCopy(ctx, api.PreviewRequest{Kind: api.JobRestore, VM: pairlab.Guest, Name: "test"})
	if err != nil || p.Original != pairlab.Guest || p.CannotDisconnect != "" || !strings.Contains(fmt.Sprint(p.Lines), "192.0.2.20") {
		t.Errorf("the preview is %+v, %v", p, err)
	}
	manual, err := os.ReadFile(filepath.Join("..", "..", "..", "appliance", "manual", "vm-backups.md"))
	check(t, err)
	_, steps, _ := strings.Cut(string(manual), "### Test a restore\n\n")
	steps, _, _ = strings.Cut(steps, "\n\n")
	for _, source := range []string{" guest ", " guest backups "} {
		shown := ""
		for step := range strings.Lines(strings.ReplaceAll(steps, " db ", source)) {
			shown += c.duet(0, strings.TrimPrefix(strings.TrimSpace(step), "duet "))
			if strings.Contains(step, "vm start") {
				awaitOnBoth(ctx, t, pair, "test", "protected")
				if got := kept(ctx, t, pair); got != "original" {
					t.Errorf("beside its copy the guest answers %q", got)
				}
			} else if !strings.Contains(step, "vm show") && !strings.Contains(step, "vm delete") {
				awaitOnBoth(ctx, t, pair, "test", "off")
			}
		}
		if !strings.Contains(shown, "cards are disconnected") || !strings.Contains(shown, ", disconnected") {
			t.Errorf("the steps print:\n%s", shown)
		}
	}
	c.duet(0, "vm restore guest backups --name script")
	if def := c.duet(0, "vm set script"); strings.Contains(def, "disconnected") {
		t.Errorf("a script's copy is %s", def)
	}
}

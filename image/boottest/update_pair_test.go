package boottest

import (
	"context"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/appliance/release"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/compile"
	"github.com/duet-ft/duet/image/offline"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
	"github.com/duet-ft/duet/image/updates"
)

var updateFlag = flag.Int("updates", 100, "TestUpdateCuts: how often the power fails during an update")

// TestUpdatePair updates a pair to the next release as a user does, while clients use its guest: interrupted once, and gone on
// with. No connection may break and no write be lost, and the guest stay the same machine. In between the two hosts run two releases.
func TestUpdatePair(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 2, Minutes: 15})
	updatePair(t, "")
}

// TestUpdateOnMirror is the same on the hosts' own disks, of which each is away in turn.
func TestUpdateOnMirror(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 2, Minutes: 15})
	p := updatePair(t, pairlab.Mirror)
	if err := p.pair.CompareDisks(p.ctx); err != nil {
		t.Error(err)
	}
}

func updatePair(t *testing.T, target string) *trial {
	needPair(t)
	ctx := t.Context()
	next, err := updates.NextImage(ctx, t.TempDir(), "")
	if err != nil {
		t.Fatal(err)
	}
	content, err := updates.Bundle(next, updates.Options{Version: updates.NextVersion})
	if err != nil {
		t.Fatal(err)
	}
	updater := buildUpdater(t, content)
	p := startPair(t, pairlab.Config{UEFI: true, CPUs: *cpusFlag, Target: target})
	p.use(t)
	pair := p.pair
	run := func(ctx context.Context) (string, error) { return updater(ctx, pair) }
	// Ctrl-C while the first host is on trial. Wait limits each request, as one that the host
	// receives just before its restart is never answered.
	first, stop := context.WithCancel(ctx)
	waited := make(chan error, 1)
	go func() {
		defer stop()
		waited <- pair.Wait(first, time.Second, "a host to try the release", func(ctx context.Context) (bool, string) {
			return slices.ContainsFunc(pairlab.Names[:], func(name string) bool {
				u, err := pair.API(name).Update(ctx)
				return err == nil && u.Phase == api.UpdateTrial
			}), "none does"
		})
	}()
	out, err := run(first)
	stop()
	if missed := <-waited; missed != nil || err == nil || !strings.Contains(out, "the same command resumes") {
		t.Fatalf("interrupted: %v; %v", err, missed)
	}
	if out, err := run(ctx); err != nil || strings.Count(out, "runs Duet "+updates.NextVersion+", and is as well as before") != 2 {
		t.Fatalf("the pair's update: %v", err)
	}
	for _, name := range pairlab.Names {
		u, err := pair.API(name).Update(ctx)
		if err != nil || u.Version != updates.NextVersion || u.Number != release.Number+1 || u.Slot != "b" {
			t.Errorf("host %s: %+v, %v", name, u, err)
		}
	}
	p.protected(t)
	p.alive(t)
	p.intact(t)
	return p
}

// buildUpdater returns what runs duet update --pair with a bundle. It compiles, so call it before hosts run.
func buildUpdater(t *testing.T, content []byte) func(context.Context, *pairlab.Pair) (string, error) {
	t.Helper()
	dir := t.TempDir()
	file, duet := filepath.Join(dir, "duet.gaf"), filepath.Join(dir, "duet")
	if err := os.WriteFile(file, content, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := compile.File(t.Context(), duet, "../../appliance/duet"); err != nil {
		t.Fatal(err)
	}
	return func(ctx context.Context, pair *pairlab.Pair) (string, error) {
		var address []string
		for _, name := range pairlab.Names {
			local, err := pair.Lab.Net.Forward("127.0.0.1:0", pair.Host(name).IP()+":7443")
			if err != nil {
				t.Fatal(err)
			}
			address = append(address, local)
		}
		cmd := exec.CommandContext(ctx, duet, "--host", address[0], "--peer", address[1], "update", "--pair", file)
		cmd.Env = append(os.Environ(), "DUET_TOKEN="+pair.Token())
		cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
		offline.Confine(t, cmd)
		out, err := cmd.CombinedOutput()
		t.Logf("duet update --pair:\n%s", out)
		return string(out), err
	}
}

package nativetest

import (
	"bytes"
	"fmt"
	"image/png"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/compile"
	"github.com/duet-ft/duet/image/internal/demopair"
	"github.com/duet-ft/duet/image/load"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

// TestScreenshots runs the command of make screenshots on a pair that is offered as the demo's is.
// The command itself waits for what each picture must show.
func TestScreenshots(t *testing.T) {
	tier.In(t, "native")
	if _, err := exec.LookPath("chromium"); err != nil {
		t.Skip("Chromium is missing: install the package chromium")
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	out := t.TempDir()
	command := filepath.Join(t.TempDir(), "screenshots")
	if err := compile.File(t.Context(), command, "../screenshots"); err != nil {
		t.Fatal(err)
	}
	ctx, pair := startPair(t, pairlab.Config{})
	clients, err := load.Start(ctx, load.Config{Dial: pair.Dial, Clients: 2})
	must(err)
	defer clients.Close()
	first, err := pair.WaitProtected(ctx)
	must(err)
	// Native hosts have no password. A viewer also shows that the command changes nothing.
	viewer, err := pair.API(first).AddUser(ctx, api.User{Name: "viewer", Role: api.RoleViewer})
	must(err)
	must(pair.Kill(first))
	_, err = pair.WaitLive(ctx)
	must(err)
	must(pair.Restart(ctx, first))

	offer := demopair.Pair{Hosts: map[string]string{}, Password: viewer.Token}
	for _, name := range pairlab.Names {
		offer.Hosts[name], err = pair.Lab.Net.Forward("127.0.0.1:0", fmt.Sprintf("%s:%d", pair.Host(name).IP(), api.Port))
		must(err)
	}
	t.Setenv("DUET_CACHE", t.TempDir())
	stop, err := demopair.Serve(offer, pair.SetFrozen)
	must(err)
	defer stop()
	if said, err := exec.CommandContext(ctx, command, "-failover", "-out", out).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, said)
	}
	seen := map[string]bool{}
	for _, name := range []string{"overview.png", "vm.png", "failover.png"} {
		picture, err := os.ReadFile(filepath.Join(out, name))
		must(err)
		if _, err := png.Decode(bytes.NewReader(picture)); err != nil || seen[string(picture)] {
			t.Errorf("%s is no picture of its own (%v)", name, err)
		}
		seen[string(picture)] = true
	}

	// The frozen host comes back, and nobody was harmed.
	_, err = pair.WaitProtected(ctx)
	must(err)
	result, err := clients.Check(ctx)
	must(err)
	must(result.Err())
}

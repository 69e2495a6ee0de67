package nativetest

import (
	"bytes"
	"cmp"
	"context"
	"flag"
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

var manualImages = flag.String("images", "", "write the manual's pictures into this `directory`")

// screenshots runs the command of make screenshots, and returns the directory of its pictures.
func screenshots(ctx context.Context, t *testing.T, args ...string) (out string) {
	t.Helper()
	command, out := filepath.Join(t.TempDir(), "screenshots"), cmp.Or(*manualImages, t.TempDir())
	check(t, compile.File(ctx, command, "../screenshots"))
	if said, err := exec.CommandContext(ctx, command, append(args, "-out", out)...).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, said)
	}
	return out
}

// photographer returns a user's token, as native hosts have no password. A viewer shows that the
// command changes nothing, but the manual is to show an operator's buttons.
func photographer(ctx context.Context, t *testing.T, c *api.Client) string {
	t.Helper()
	user := api.User{Name: "vera", Role: api.RoleViewer}
	if *manualImages != "" {
		user = api.User{Name: "olga", Role: api.RoleOperator}
	}
	user, err := c.AddUser(ctx, user)
	check(t, err)
	return user.Token
}

// TestScreenshotsOfMirror takes the picture of a pair that is given by its address. It has no
// proxies, which would give each host another address for the witness, and so a warning.
func TestScreenshotsOfMirror(t *testing.T) {
	tier.In(t, "native")
	ctx, pair := startPair(t, pairlab.Config{Target: pairlab.Mirror, Fast: true, HostConfig: patient})
	first, err := pair.WaitProtected(ctx)
	check(t, err)
	address, err := pair.Lab.Net.Forward("127.0.0.1:0", fmt.Sprintf("%s:%d", pair.Host(first).IP(), api.Port))
	check(t, err)
	awaitThat(ctx, t, "all is well", func() (bool, any) {
		s, err := pair.API(first).Status(ctx)
		return err == nil && s.State == api.StateOK, s.Components
	})
	t.Setenv("DUET_PASSWORD", photographer(ctx, t, pair.API(first)))
	picture, err := os.ReadFile(filepath.Join(screenshots(ctx, t, "-host", address), "mirror.png"))
	check(t, err)
	_, err = png.Decode(bytes.NewReader(picture))
	check(t, err)
}

// TestScreenshots runs the command of make screenshots on a pair that is offered as the demo's is.
// The command itself waits for what each picture must show.
func TestScreenshots(t *testing.T) {
	tier.In(t, "ci")
	if _, err := exec.LookPath("chromium"); err != nil {
		t.Skip("Chromium is missing: install the package chromium")
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, pair := startPair(t, pairlab.Config{})
	clients, err := load.Start(ctx, load.Config{Dial: pair.Dial, Clients: 2})
	must(err)
	defer clients.Close()
	first, err := pair.WaitProtected(ctx)
	must(err)
	token := photographer(ctx, t, pair.API(first))
	must(pair.Kill(first))
	_, err = pair.WaitLive(ctx)
	must(err)
	must(pair.Restart(ctx, first))

	offer := demopair.Pair{Hosts: map[string]string{}, Password: token}
	for _, name := range pairlab.Names {
		offer.Hosts[name], err = pair.Lab.Net.Forward("127.0.0.1:0", fmt.Sprintf("%s:%d", pair.Host(name).IP(), api.Port))
		must(err)
	}
	t.Setenv("DUET_CACHE", t.TempDir())
	stop, err := demopair.Serve(offer, pair.SetFrozen)
	must(err)
	defer stop()
	out := screenshots(ctx, t, "-failover")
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

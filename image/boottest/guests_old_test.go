package boottest

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/guest"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

// oldSystem is a guest of testdata/old/make.sh.
type oldSystem struct {
	name  string
	duet  []string // the commands that make its VM, of the files in DIR
	check func(t *testing.T, g *oldGuest)
}

var oldSystems = []oldSystem{
	{"debian-i386", []string{
		"vm import DIR/debian.img debian-i386 memory=96M",
		"disk create debian-i386 data 4M",
		"disk import debian-i386 data DIR/4k.img --sector-size=4096",
	}, func(t *testing.T, g *oldGuest) {
		g.shows(t, `i686, sectors of 4096, (behind 256 large sectors)`, "")
		g.booted(t, g.primary)
		g.failOver(t)
		g.tell(t, g.primary, "survived")
	}},
	{"memtest", []string{
		"vm create memtest --memory=32M --disk=1M --cd=DIR/memtest.iso boot=bios",
	}, func(t *testing.T, g *oldGuest) {
		g.countsOn(t, `Time: +(\d:\d\d:\d\d)`)
		if errors := g.shows(t, `Errors: +(\d+)`, ""); errors != "0" {
			t.Errorf("memtest86+ has found %s errors", errors)
		}
	}},
	{"gnumach", []string{
		"vm import DIR/mach.img gnumach memory=128M",
	}, func(t *testing.T, g *oldGuest) { g.countsOn(t, `tick (\d{4})`) }},
}

// TestGuestsOfOldSystems boots systems by the BIOS that Duet neither loads nor patches. Each loses
// its primary twice in lockstep: in its boot loader, and when it runs.
func TestGuestsOfOldSystems(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 1, Minutes: 20})
	files, err := guest.Variant{
		Name: "old-systems", Arch: "i386",
		Packages: []string{"linux-image-686-pae", "busybox-static", "memtest86+", "gnumach-image-1.8-486-dbg"},
	}.Extract(t.Context(), func(line string) { t.Log(line) })
	if err != nil {
		t.Fatal(err)
	}
	script, err := filepath.Abs("testdata/old/make.sh")
	if err != nil {
		t.Fatal(err)
	}
	build := exec.CommandContext(t.Context(), "sh", "-e", script, files)
	build.Dir = t.TempDir()
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for _, s := range oldSystems {
		t.Run(s.name, func(t *testing.T) { s.try(t, build.Dir) })
	}
}

func (s oldSystem) try(t *testing.T, dir string) {
	ctx, pair := startHosts(t, pairlab.Config{Images: imagesWith(t, filepath.Join(dir, "4k.img")), FreeMiB: 64})
	g := &oldGuest{tiny{trial: trial{ctx: ctx, pair: pair, primary: pairlab.Names[0], found: map[string]error{}}, name: s.name}}
	duet := g.command(t, g.primary)
	for _, line := range s.duet {
		duet(strings.Fields(strings.ReplaceAll(line, "DIR", dir))...)
	}
	g.start(t, g.primary)
	g.shows(t, `(boot:)`, "")
	if _, err := pair.API(g.primary).Protect(ctx, g.name); err != nil {
		t.Fatal(err)
	}
	g.failOver(t)
	conn := g.consoleOf(t, g.primary, g.name)
	defer conn.Close()
	g.typeAt(t, conn, "\r", "")
	s.check(t, g)
	g.lookAtDivergences(t)
}

type oldGuest struct{ tiny }

// failOver starts the host that is off, waits for protection, and kills the primary.
func (g *oldGuest) failOver(t *testing.T) {
	t.Helper()
	if g.dead != "" {
		if err := g.pair.Restart(g.ctx, g.dead); err != nil {
			t.Fatal(err)
		}
		g.dead = ""
	}
	g.protectedOn(t, g.primary)
	g.noteDivergences()
	if err := g.pair.Kill(g.primary); err != nil {
		t.Fatal(err)
	}
	g.dead, g.primary = g.primary, g.pair.Peer(g.primary)
	g.is(t, g.primary, "live after a failover", func(vm api.VM) bool { return vm.Live && vm.Failover != nil })
}

var escapes = regexp.MustCompile(`\x1b\[[\d;?]*[a-zA-Z]`)

// shows waits until the pattern's group, at its last place on the console, is other than was.
func (g *oldGuest) shows(t *testing.T, pattern, was string) (now string) {
	t.Helper()
	err := g.pair.Wait(g.ctx, 10*lookEvery, g.name+" to print "+pattern, func(ctx context.Context) (bool, string) {
		text, err := g.pair.API(g.primary).Console(ctx, g.name)
		text = escapes.ReplaceAll(text, []byte(" "))
		for _, m := range regexp.MustCompile(pattern).FindAllSubmatch(text, -1) {
			now = string(m[1])
		}
		return now != "" && now != was, fmt.Sprintf("%q, %v", text[max(0, len(text)-300):], err)
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%s prints %q", g.name, now)
	return now
}

// countsOn wants a counter on the console to go on from where it was before a failover.
func (g *oldGuest) countsOn(t *testing.T, pattern string) {
	t.Helper()
	before := g.shows(t, pattern, g.shows(t, pattern, ""))
	g.failOver(t)
	if after := g.shows(t, pattern, g.shows(t, pattern, "")); after <= before {
		t.Errorf("%s counted to %s before the failover, and is at %s now", g.name, before, after)
	}
}

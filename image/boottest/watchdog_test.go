package boottest

import (
	"context"
	"regexp"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/alive"
	"github.com/duet-ft/duet/image/compile"
	"github.com/duet-ft/duet/image/lab"
	"github.com/duet-ft/duet/image/progress"
	"github.com/duet-ft/duet/image/tier"
)

// newHostWith makes a host with a program of the tests, which runs as soon as somebody types at its serial console: gokrazy takes it for
// a shell.
func newHostWith(t *testing.T, l *lab.Lab, source string, cfg lab.HostConfig) *lab.Host {
	t.Helper()
	b, err := compile.Program(t.Context(), source)
	if err != nil {
		t.Fatal(err)
	}
	cfg.Perm = map[string][]byte{"sh": b}
	return boot(t, l, cfg)
}

// TestWatchdog has the daemon of a host hang. The hardware watchdog must reset the host then, and not while all is well.
func TestWatchdog(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 2, Minutes: 6})
	t.Parallel()
	t.Run("chipset", func(t *testing.T) { hangs(t, "-global", "ICH9-LPC.noreboot=false") }) // as it is wired on a server
	t.Run("IPMI", func(t *testing.T) { hangs(t, "-device", "ipmi-bmc-sim,id=bmc", "-device", "isa-ipmi-kcs,bmc=bmc") })
}

// hangs is TestWatchdog for the hardware that these arguments of QEMU's make.
func hangs(t *testing.T, hardware ...string) {
	l := startBeside(t)
	h := newHostWith(t, l, "./testdata/hang", lab.HostConfig{Name: "hangs", Number: 19, Extra: hardware})
	waitConsole(t, h, `duet: a hardware watchdog restarts this host if it hangs for 1m0s`)
	waitPage(t, h)
	console := h.Machine().Console()

	// All is well for longer than daemon and hardware together may be silent.
	ctx, cancel := context.WithTimeout(t.Context(), 2*alive.Silence+20*time.Second)
	defer cancel()
	if line, err := h.Machine().Wait(ctx, regexp.MustCompile(`hangs: it has said nothing|Linux version`), console.Now()); err == nil {
		t.Fatalf("while all is well: %s", line)
	}
	from := console.Now()
	if err := h.Machine().Type("\n"); err != nil {
		t.Fatal(err)
	}
	wait := func(re string) {
		t.Helper()
		ctx, cancel := progress.Context(t.Context(), h.Watch)
		defer cancel()
		if _, err := h.Machine().Wait(ctx, regexp.MustCompile(re), from); err != nil {
			t.Fatal(err)
		}
	}
	wait(`duet: hvd hangs: it has said nothing for 1m0s`)
	wait(`Linux version`)
	waitPage(t, h)
	if line := console.Find(regexp.MustCompile(`duet: restarting because`)); line != "" {
		t.Errorf("the hardware had to do it: %s", line)
	}
}

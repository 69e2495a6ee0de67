package boottest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/ftlink/session"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/confine"
	"github.com/duet-ft/duet/hvd/daemon/define"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/compile"
	"github.com/duet-ft/duet/image/disk"
	"github.com/duet-ft/duet/image/hostile"
	"github.com/duet-ft/duet/image/lab"
	"github.com/duet-ft/duet/image/load"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/smallguest"
	"github.com/duet-ft/duet/image/tier"
)

// TestGuards has a small guest serve its clients on a pair, while VMs beside it misbehave and its primary's host runs out of one thing after
// another. After each step the guest is protected, and no client has lost a connection or a write.
func TestGuards(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 2, Minutes: 20})
	g := startGuarded(t)
	steps := []struct {
		name string
		do   func(*testing.T)
	}{
		{"intruder", g.intruder},
		{"overhead", g.overhead},
		{"silent connections", g.silentConnections},
		{"readers that don't read", g.deafReaders},
		{"full volume", g.fullVolume},
		{"full perm", g.during("fill", "empty")},
		{"no descriptors", g.during("files 1", "files 1000000")},
		{"clock a year back", g.during("clock -365", "clock 365")},
		{"clock a year forth", g.during("clock 365", "clock -365")},
		{"storm of logs", func(t *testing.T) { g.command(t, "storm", "<nil>") }},
		{"no memory", g.noMemory},
		{"hostile guest", g.hostileGuest},
	}
	for _, step := range steps {
		g.mark()
		t.Run(step.name, func(t *testing.T) {
			step.do(t)
			primary := g.primary
			g.answered(t)
			g.intact(t)
			if g.protected(t) != primary {
				g.misplaced(t, "the guest has left host %s", primary)
			}
		})
	}
	g.lookAtDivergences(t)
}

// guardedPair is a pair whose hosts obey the program testdata/troubles.
type guardedPair struct {
	*trial
	ready map[string]bool // by host: that program runs
}

// guardedConfig describes such a pair, with the small guest.
func guardedConfig(t *testing.T) pairlab.Config {
	needPair(t)
	b, err := disk.NewLabBuilder(".")
	if err != nil {
		t.Fatal(err)
	}
	images := &pairlab.Images{}
	if images.Host, err = b.Build(t.Context()); err != nil {
		t.Fatal(err)
	}
	if images.Guest, err = smallguest.Build(t.Context(), t.TempDir(), images.Host.Kernel); err != nil {
		t.Fatal(err)
	}
	troubles, err := compile.Program(t.Context(), "./testdata/troubles")
	if err != nil {
		t.Fatal(err)
	}
	return pairlab.Config{Images: images, Shell: troubles, Define: func(d *volume.Definition) {
		d.MemoryMiB, d.Cmdline = smallguest.MemoryMiB, smallguest.Cmdline
	}}
}

func startGuarded(t *testing.T) *guardedPair {
	ctx, pair := startHosts(t, guardedConfig(t))
	p := &trial{ctx: ctx, pair: pair, primary: pairlab.Names[0], found: map[string]error{}}
	if err := pair.StartAlone(ctx, p.primary); err != nil {
		t.Fatal(err)
	}
	p.protected(t)
	var err error
	if p.load, err = load.Start(ctx, load.Config{Dial: p.dial, Clients: 2, Slots: 10, Pause: time.Second}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.load.Close)
	p.answered(t)
	return &guardedPair{p, map[string]bool{}}
}

// command has the primary's host do something, and returns the lines of its console meanwhile. outcome is how the command's process has to end.
func (g *guardedPair) command(t *testing.T, line, outcome string) (lines []string) {
	t.Helper()
	m := g.pair.Host(g.primary).Machine()
	typed := func(text, answer string) string {
		ctx, cancel := g.pair.Step(g.ctx)
		defer cancel()
		from := m.Console().Now()
		err := m.Type(text + "\n")
		if err == nil {
			text, err = m.Wait(ctx, regexp.MustCompile(answer), from)
		}
		// Wait also matches an unfinished line, which the next command would take for its own answer.
		for err == nil && !slices.ContainsFunc(m.Console().Lines(from), regexp.MustCompile(answer).MatchString) {
			err = pairlab.Sleep(ctx, 10*time.Millisecond)
		}
		if err != nil {
			t.Fatal(err)
		}
		lines = m.Console().Lines(from)
		return text
	}
	if !g.ready[g.primary] {
		g.ready[g.primary] = typed("", `troubles: ready\.`) != ""
	}
	if done := typed(line, `done: \w+: .*\.`); !strings.Contains(done, outcome) {
		t.Fatalf("%s\n%s", done, strings.Join(lines, "\n"))
	}
	return lines
}

// during has the clients answered between two commands.
func (g *guardedPair) during(begin, end string) func(*testing.T) {
	return func(t *testing.T) {
		g.command(t, begin, "<nil>")
		defer g.command(t, end, "<nil>")
		for range 10 {
			g.answered(t)
		}
	}
}

// numbers are those of the line that re matches.
func numbers(t *testing.T, lines []string, re string) (all []float64) {
	t.Helper()
	found := regexp.MustCompile(re).FindStringSubmatch(strings.Join(lines, "\n"))
	if found == nil {
		t.Fatalf("no line %s in\n%s", re, strings.Join(lines, "\n"))
	}
	t.Log(found[0])
	for _, text := range found[1:] {
		n, _ := strconv.ParseFloat(text, 64) // re lets only numbers pass
		all = append(all, n)
	}
	return all
}

// add defines a VM whose disk has a kernel and nothing else.
func (g *guardedPair) add(t *testing.T, def volume.Definition, kernel []byte) {
	t.Helper()
	dir := t.TempDir()
	path := filepath.Join(dir, "kernel")
	if err := os.WriteFile(path, kernel, 0o600); err != nil {
		t.Fatal(err)
	}
	path, err := smallguest.Build(g.ctx, dir, path)
	if err != nil {
		t.Fatal(err)
	}
	image, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer image.Close()
	def.Slot, def.Cmdline, def.Kernel = volume.AutoSlot, hostile.Cmdline, volume.KernelUntouched
	def.Disks = []volume.DiskDef{{Name: "root", SizeBytes: hostile.ScratchAt + 1<<20}}
	err = g.pair.OnVolume(g.ctx, func(v *volume.Volume) error {
		if def, err = define.Create(g.ctx, v, def); err != nil {
			return err
		}
		return v.Fill(g.ctx, def, "root", volume.DiskPartial, func(ctx context.Context, d *volume.DiskIO) error {
			_, err := volume.CopyImage(ctx, d, image, hostile.ScratchAt, true, nil)
			return err
		})
	})
	if err != nil {
		t.Fatal(err)
	}
}

// run starts a VM on the primary's host. It is deleted when the step ends.
func (g *guardedPair) run(t *testing.T, name string) {
	t.Helper()
	c := g.pair.API(g.primary)
	g.until(t, name+" to run", func() (bool, string) {
		vm, err := c.VM(g.ctx, name)
		if err == nil && !vm.Live {
			err = c.Start(g.ctx, name)
		}
		return vm.Live, pairlab.Describe(vm, err)
	})
	t.Cleanup(func() { g.remove(t, name) })
}

func (g *guardedPair) remove(t *testing.T, name string) {
	c := g.pair.API(g.primary)
	g.until(t, name+" to be deleted", func() (bool, string) {
		_ = c.Stop(g.ctx, name) // it may be off already
		err := c.Delete(g.ctx, name)
		return err == nil, fmt.Sprint(err)
	})
}

// intruder plays a VM's process that its guest has taken over. That VM has more memory than the host, so the daemon starts no process for it.
func (g *guardedPair) intruder(t *testing.T) {
	g.add(t, volume.Definition{Name: "busy", MemoryMiB: hostile.MemoryMiB, Unprotected: true}, hostile.Busy())
	g.add(t, volume.Definition{Name: "taken", MemoryMiB: 2048}, hostile.Busy())
	g.run(t, "busy")
	t.Cleanup(func() { g.remove(t, "taken") })
	lines := g.command(t, "intrude taken busy", "<nil>")
	for _, line := range lines {
		if strings.Contains(line, "intruder: it can ") {
			t.Error(line)
		} else if strings.Contains(line, "intruder: it can't ") {
			t.Log(line)
		}
	}
	if n := numbers(t, lines, `intruder: (\d+) of (\d+) attempts`); n[0] > 0 || n[1] < 50 {
		t.Error("none of at least 50 attempts may work")
	}
	if n := numbers(t, lines, `share: ([\d.]+) beside one thread, ([\d.]+) beside (\d+)`); n[1] < 0.9*n[0] || n[0] == 0 || n[2] < 32 {
		t.Error("the VM beside the intruder has less than 90 % of the processor's time that it has beside one busy thread")
	}
	if !slices.ContainsFunc(lines, func(line string) bool { return strings.Contains(line, string(api.ReasonProcessRefused)) }) {
		t.Error("no event tells of the intruder")
	}
}

func (g *guardedPair) overhead(t *testing.T) {
	lines := g.command(t, "overhead "+pairlab.Guest, "<nil>")
	numbers(t, lines, `(?s)process .* ticks`)
	n := numbers(t, lines, `overhead: (\d+) MiB of its own and (\d+) in the kernel, limit (\d+) MiB`)
	if n[0]+n[1] > 48 || n[2] != smallguest.MemoryMiB+smallguest.MemoryMiB/64+confine.Headroom>>20 {
		t.Error("a copy may take 48 MiB beyond its guest's memory, and has to have a limit")
	}
}

func (g *guardedPair) hostileGuest(t *testing.T) {
	const name, cid = "hostile", 99
	mac, _ := net.ParseMAC(lab.MAC(pairlab.TwinNumber))
	cfg := hostile.Config{Seed: 1, MAC: [6]byte(mac), CID: cid}
	for _, a := range []string{lab.TargetIP, g.pair.Host("a").IP(), g.pair.Host("b").IP()} {
		cfg.Claims = append(cfg.Claims, netip.MustParseAddr(a))
	}
	g.add(t, volume.Definition{Name: name, MemoryMiB: hostile.MemoryMiB, MAC: mac.String(), CID: cid}, hostile.Kernel(cfg))
	g.run(t, name)
	c := g.pair.API(g.primary)
	g.until(t, "a round of the hostile guest", func() (bool, string) {
		g.answered(t)
		tail, err := c.Console(g.ctx, name)
		return strings.Contains(string(tail), hostile.RoundOver), fmt.Sprint(len(tail), " bytes on its console; ", err)
	})
	vm, err := c.VM(g.ctx, name)
	t.Logf("%s: %+v", pairlab.Describe(vm, err), vm.Counters)
	events, err := c.Events(g.ctx)
	for _, about := range []string{"none of the VM's cards", "belongs to a host, the storage"} {
		if !slices.ContainsFunc(events, func(e api.Event) bool { return e.Reason == api.ReasonFrameDropped && strings.Contains(e.What, about) }) {
			t.Errorf("no event tells of a frame with %q; %v", about, err)
		}
	}
	if slices.ContainsFunc(events, func(e api.Event) bool { return e.VM == name && e.Reason == api.ReasonProcessFailed }) {
		t.Error("the hostile guest has made its process fail")
	}
}

// silentConnections come from the test's own address, so the host answers the test again only when they have gone.
func (g *guardedPair) silentConnections(t *testing.T) {
	for _, port := range []int{80, 443, api.Port, session.BasePort} {
		for range 150 {
			ctx, cancel := context.WithTimeout(g.ctx, time.Second)
			if conn, err := g.pair.Host(g.primary).Dial(ctx, port); err == nil {
				defer conn.Close()
			}
			cancel()
		}
		g.answered(t)
	}
}

func (g *guardedPair) deafReaders(t *testing.T) {
	c := g.pair.API(g.primary)
	recording, err := c.Record(g.ctx, pairlab.Guest, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	defer recording.Close()
	for range 10 {
		g.answered(t)
	}
}

// noMemory has a program take all. The host may stand still until its kernel has ended that program, and then the other host goes on.
func (g *guardedPair) noMemory(t *testing.T) {
	g.command(t, "eat", "signal: killed")
	g.answered(t)
	g.protected(t)
}

func (g *guardedPair) fullVolume(t *testing.T) {
	_, err := g.pair.API(g.primary).CreateText(g.ctx, []byte(`{"name": "large", "memory_mib": 32, "disks": [{"name": "root", "size_bytes": "1T"}]}`))
	if refused := (*api.Error)(nil); !errors.As(err, &refused) || !strings.Contains(refused.Line, "full") || strings.Contains(refused.Line, "\n") {
		t.Errorf("a disk that doesn't fit: %v", err)
	}
}

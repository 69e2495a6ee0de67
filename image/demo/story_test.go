package main

import (
	"errors"
	"flag"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/duet-ft/duet/appliance/agent/wire"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/internal/demopair"
	"github.com/duet-ft/duet/image/load"
)

var update = flag.Bool("update", false, "write the golden files anew")

func golden(t *testing.T, name, got string) {
	t.Helper()
	path := "testdata/" + name + ".txt"
	if *update {
		if err := os.WriteFile(path, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if d := cmp.Diff(string(want), got); d != "" {
		t.Errorf("%s differs; if it should, run go test ./image/demo -short -update\n%s", path, d)
	}
}

// narrate tells the story of a made-up run, under the headings of the real scenario.
func narrate(verbose bool) string {
	var out strings.Builder
	now := time.Unix(0, 0)
	s := story{progress: newProgress(&out, func() time.Time { return now }, verbose)}
	info := wire.Info{Kernel: "6.1.0", BootID: "5eed", Uptime: 20}
	vm := api.VM{
		Epoch: 2, Output: "verified", LagMS: 12, LinkMS: 2, EchoMS: 10,
		Counters: api.Counters{DelayMedianMS: 41, DelayP99MS: 90},
		Seed:     &api.Seed{Pages: 30000, Used: 28000, Bytes: 125e6, Rounds: 3, TotalMS: 9100, PauseMS: 140},
	}
	r := good()
	r.OutageMS, r.LiveMS, r.HandoverMS, r.HandoverOutageMS = []float64{1700, 1700}, []float64{1200, 1200}, 1700, 4600
	r.OutputDelayMS.Verified, r.RequestMS, r.RequestsPerSecond = Delay{41, 90}, Delay{600, 900}, 10
	r.DetectionMS, r.ClaimMS, r.PauseMS = []float64{1000, 1000}, []float64{1100, 1100}, []float64{140, 140, 140}
	r.LogBytesPerRequest, r.LogBytesPerSecond, r.ExitsPerRequest, r.LagMS = 233, 3200, 7.5, 12
	r.TicksPerSecondIdle, r.ExitsPerTick, r.LogBytesPerTickIdle, r.LogBytesPerSecondIdle = 250, 2, 3.5, 880
	r.Way = api.Way{GuestMS: 20, LogMS: 1, AwayMS: 38, ExecutedMS: 30, OutMS: 1}
	written, primary, secondary := 0, "a", "b"
	check := func() {
		written += 1500
		s.readBack(load.Result{Connections: clients, Acknowledged: written})
	}
	sameBoot := func() {
		before := info
		info.Uptime += 60
		s.sameBoot(before, info)
	}
	failover := func() {
		s.killed(primary)
		primary, secondary = secondary, primary
		s.tookOver(primary, secondary, &api.Failover{Cause: "no heartbeat", DetectionMS: 1000, ClaimMS: 1100, LiveMS: 1200, Reissued: 1})
		s.answered(1700, 1200)
		sameBoot()
		s.poweredOn(secondary, primary)
		check()
	}
	stages := map[string]func(){
		"hosts":          s.hostsUp,
		"guest":          func() { s.guestUp("guest", primary, "192.168.127.50", info) },
		"state transfer": func() { s.protected(primary, secondary, vm) },
		"clients":        s.clientsStarted,
		"measuring": func() {
			s.outputDelay(vm)
			s.idle(rates{ticks: 1250, exits: 2500, log: 4400, seconds: 5})
			s.underLoad(r)
		},
		"failover 1": failover,
		"failover 2": failover,
		"back again": func() { s.protected(primary, secondary, vm) },
		"cable": func() {
			s.cablePulled(primary)
			s.switchedOver(primary, secondary, r.HandoverMS)
			s.answered(r.HandoverOutageMS, r.HandoverMS)
			s.cableBack(secondary, primary)
		},
		"the end": func() { check(); sameBoot(); s.shutDown() },
	}
	s.intro(r.Seed)
	for _, a := range new(scenario).acts() {
		if a.chapter != "" {
			s.chapter(a.chapter)
		}
		s.stage(a.stage)
		now = now.Add(10 * time.Second)
		if a.stage == "guest" { // a step that takes long
			for range 3 {
				s.waiting(wait{"the VM to boot", func() string { return "it has read 4.2 MB" }})
				now = now.Add(10 * time.Second)
			}
		}
		stages[a.stage]()
	}
	r.Acknowledged = written
	s.end(r, false)
	return out.String()
}

func TestStory(t *testing.T) {
	plain, verbose := narrate(false), narrate(true)
	golden(t, "story", plain)
	golden(t, "story-verbose", verbose)
	told, result, _ := strings.Cut(plain, "\nRESULT ")
	if !strings.HasSuffix(verbose, "\nRESULT "+result) || strings.Count(result, "\n") != 1 {
		t.Error("RESULT isn't the same last line with and without -v")
	}
	jargon := regexp.MustCompile(`(?i)\b(exits?|resyncs?|ticks?|effects?|epoch|seed(ed|ing)|arbiter|boot_id)\b`)
	if words := jargon.FindAllString(told, -1); words != nil {
		t.Errorf("a newcomer has to read %q", words)
	}
}

func TestStoryOfCheckpoints(t *testing.T) {
	var out strings.Builder
	s := story{progress: newProgress(&out, func() time.Time { return time.Unix(0, 0) }, true)}
	r := good()
	r.Checkpoints, r.RequestsPerSecond = &api.Checkpoints{CPUs: 4, Count: 70, Pages: 9000, PauseMedianMS: 8, PauseP99MS: 30}, 10
	var vm api.VM
	vm.Checkpoints = r.Checkpoints
	s.protected("a", "b", vm)
	s.end(r, false)
	told, _, _ := strings.Cut(out.String(), "\nRESULT ")
	if regexp.MustCompile(`lockstep|resync|received|exits`).MatchString(told) || !strings.Contains(told, "4 processors") ||
		!strings.Contains(told, "70 with 9000 pages") {
		t.Errorf("the story of a VM with 4 processors:\n%s", told)
	}
}

// TestStoryOfAFailure has a run that measured nothing, and in which all went wrong.
func TestStoryOfAFailure(t *testing.T) {
	var out strings.Builder
	s := story{progress: newProgress(&out, func() time.Time { return time.Unix(0, 0) }, true)}
	r := newResult(7)
	s.underLoad(r)
	s.outputDelay(api.VM{Output: "received", LagMS: 4000})
	s.secondaryDropped()
	s.tookOver("b", "a", nil)
	s.answered(5000, 0)
	s.readBack(load.Result{Connections: 8, Resets: 1, Acknowledged: 9, Broken: errors.New("reset by peer")})
	r.Connections, r.Resets, r.Acknowledged, r.Lost, r.Doubled, r.Divergences = 8, 1, 9, 2, 1, 3
	s.end(r, false)
	told, _, _ := strings.Cut(out.String(), "\nRESULT ")
	golden(t, "story-failed", told)
	if zero := regexp.MustCompile(`.* 0(\.0+)? ms.*`).FindString(told); zero != "" {
		t.Errorf("a time without samples: %s", zero)
	}
}

func TestKeptText(t *testing.T) {
	k := kept{
		Pair:  demopair.Pair{Hosts: map[string]string{"a": "127.0.0.1:1001", "b": "127.0.0.1:1002"}, Password: "secret"},
		token: "t0", redis: "127.0.0.1:1003", guest: "guest", image: "/cache/guest-1.img",
		pids: map[string]int{"a": 11, "b": 12}, logs: []string{"/a.log"},
	}
	golden(t, "kept", k.text())

	k.sources, k.pids = "/my go/duet@v1", map[string]int{"b": 12}
	text := k.text()
	if !strings.Contains(text, "\n    go run -C '/my go/duet@v1' ./appliance/duet status\n") || strings.Contains(text, "directory") {
		t.Errorf("for a user without a checkout:\n%s", text)
	}
	if strings.Count(text, "kill -9") != 1 { // kill -9 0 would end the user's shell
		t.Errorf("with host a off:\n%s", text)
	}
}

func TestQuote(t *testing.T) {
	for _, path := range []string{"/plain/x@v1.img", "/O'Neil/my $HOME/`x`!.img", "/Jürgen/a\\b"} {
		if out, err := exec.Command("sh", "-c", "printf %s "+quote(path)).Output(); string(out) != path {
			t.Errorf("%q comes out as %q (%v)", path, out, err)
		}
	}
}

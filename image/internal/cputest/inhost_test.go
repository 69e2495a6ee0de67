// Package cputest runs the tests that need KVM inside emulated hosts, in QEMU and in Bochs. They
// take hours, and the release check repeats them when their inputs change, so this package imports
// only what starts such a host.
package cputest

import (
	"bytes"
	"cmp"
	"flag"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/duet-ft/duet/image/compile"
	"github.com/duet-ft/duet/image/internal/emulated"
	"github.com/duet-ft/duet/image/nested"
	"github.com/duet-ft/duet/image/tier"
)

// hostTest is some tests of a package that need Duet's kernel, or a single processor.
type hostTest struct {
	pkg, run string
	ci       bool     // run by TestInHostBriefly, and not by TestInHost
	guest    bool     // attach the guest's disk
	parted   bool     // with its kernel on a partition behind the system
	level3   bool     // add a guest that insists on x86-64-v3
	precise  bool     // the host's timers expire between its ticks
	cpus     int      // of the host; 0 means 1
	tags     string   // build tags of the test
	args     []string // further ones of the test
}

// withAVX gives a guest of hvd/vm's tests x86-64-v3, so that its C library uses AVX2 and its kernel XSAVE.
var withAVX = []string{"-guest.cpu=x86-64-v3"}

var hostTests = []hostTest{
	{pkg: "hvd/machine", run: "Test", ci: true},
	{pkg: "hvd/locate", run: "Test"},
	{pkg: "hvd/selftest", run: "TestCheckpoints"},
	{pkg: "hvd/confine", run: "Test"},
	{pkg: "appliance/agent", run: "TestVsock$"},
	{pkg: "hvd/torture/attack", run: "TestTorture"},
	{pkg: "hvd/vmproc", run: "Test(PulseBesideTheCollector|Bond)", tags: "bond"},
	{pkg: "hvd/vm", run: "TestEarlyReplay$", guest: true, ci: true},
	{pkg: "hvd/vm", run: "TestEarlyReplayOfEachSet", guest: true},
	{pkg: "hvd/playback", run: "Test[GC]"},
	{pkg: "hvd/vm", run: "Test(Points|Blind)"},
	{pkg: "hvd/vm", run: "TestPermittedFaults", cpus: 2},
	{pkg: "hvd/vm", run: "TestTape", guest: true},
	{pkg: "hvd/vm", run: "Test(Switchover|PauseNeeds)", guest: true, args: withAVX},
	{pkg: "hvd/vm", run: "TestRecordReplay$", guest: true, parted: true},
	{pkg: "hvd/vm", run: "TestOffloads$", guest: true},
	{pkg: "hvd/vm", run: "TestFirmware$", guest: true},
	{pkg: "hvd/vm", run: "TestFlips", tags: "faultinject"},
	{pkg: "hvd/vm", run: "Test(References|Screen)"},
	{pkg: "hvd/vm", run: "Test(BoundInLog|PC|BusyGuest)"},
	{pkg: "hvd/vm", run: "TestManuals"},
	{pkg: "hvd/vm", run: "TestVersionSix", guest: true},
	{pkg: "hvd/vm", run: "TestVersionSeven", guest: true},
	{pkg: "hvd/internal/smp", run: "TestSMP"},
	{pkg: "hvd/vm", run: "TestHyperV", guest: true},
	{pkg: "hvd/vm", run: "TestDirectScreen", guest: true},
	{pkg: "hvd/vm", run: "TestAccessedBits", guest: true},
	{pkg: "hvd/vm", run: "TestSMPSmallGuest", guest: true},
	{pkg: "hvd/vm", run: "TestSMP(SendsOnly|TellsWhen)", guest: true, ci: true},
	{pkg: "hvd/vm", run: "TestSMPLongLog", guest: true},
	{pkg: "hvd/vm", run: "TestSMPFirmware", guest: true},
	{pkg: "hvd/vm", run: "TestSMPDebian", guest: true, args: withAVX},
}

// TestInHost runs hostTests, but for those that CI runs, inside a host that QEMU emulates, with
// AMD's SVM.
func TestInHost(t *testing.T) {
	tier.In(t, "cpu")
	t.Parallel()
	inHosts(t, "", slices.DeleteFunc(slices.Clone(hostTests), func(h hostTest) bool { return h.ci }))
}

// TestInHostBriefly runs the rest of hostTests in the same way: the few that CI has time for.
func TestInHostBriefly(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	inHosts(t, "", slices.DeleteFunc(slices.Clone(hostTests), func(h hostTest) bool { return !h.ci }))
}

var partFlag = flag.String("torture.part", "", "TestFullTorture: N/M, one of M parts")

// TestFullTorture runs half of the plans on each core, or one part of them.
func TestFullTorture(t *testing.T) {
	tier.In(t, "cpu")
	var hosts []hostTest
	for part := range strings.FieldsSeq(cmp.Or(*partFlag, "1/2 2/2")) {
		hosts = append(hosts, hostTest{pkg: "hvd/torture/attack", run: "TestTorture", args: []string{"-torture.part=" + part}})
	}
	inHosts(t, "", hosts)
}

// elsewhere are the tests that need KVM and aren't among hostTests, with what runs them.
var elsewhere = map[string]string{
	"TestStorm": "TestStorm", "TestLevelThree": "TestOnIntel", "TestSoak": "TestSoak",
	"TestOwnLoader": "TestGuestsReplayed", "TestLiveCD": "TestGuestsReplayed",
	"TestBIOSReplayed": "TestGuestsByBIOS", "TestBIOSMoved": "TestGuestsByBIOS",
	"TestSATAReplayed": "TestGuestsBootFromSATA", "TestSATAMoved": "TestGuestsBootFromSATA",
	"TestReplayFile": "TestPair", "TestScreenOfFile": "TestGuestAtItsScreen",
}

// TestEachKVMTestRuns finds tests that skip themselves on this computer, and that no host runs
// either.
func TestEachKVMTestRuns(t *testing.T) {
	tier.In(t, "check")
	var files []string
	for _, pattern := range []string{"*/*_kvm_test.go", "*/*/*_kvm_test.go", "*/*_host_test.go"} {
		found, _ := filepath.Glob("../../../hvd/" + pattern) // the pattern is well formed
		files = append(files, found...)
	}
	if len(files) == 0 {
		t.Fatal("no test needs KVM")
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range regexp.MustCompile(`(?m)^func (Test\w+)\(t `).FindAllStringSubmatch(string(text), -1) {
			if elsewhere[m[1]] == "" && !slices.ContainsFunc(hostTests, func(h hostTest) bool {
				return "../../../"+h.pkg == filepath.Dir(file) && regexp.MustCompile("^"+h.run).MatchString(m[1])
			}) {
				t.Errorf("no host runs %s of %s: add it to hostTests", m[1], file)
			}
		}
	}
}

// TestStorm needs precise timers, with which a host in QEMU may lose an interrupt for ever. So it runs only when it is asked for.
func TestStorm(t *testing.T) {
	tier.In(t, "nightly")
	inHosts(t, "", []hostTest{{pkg: "hvd/torture/attack", run: "TestStorm", precise: true}})
}

// inHosts runs each of the tests in a host of its own: in Bochs with that processor, or in QEMU with none.
func inHosts(t *testing.T, processor string, tests []hostTest) {
	var ran atomic.Bool
	t.Cleanup(func() {
		if !ran.Load() {
			t.Error("no part has such a name")
		}
	})
	for _, c := range tests {
		t.Run(c.pkg+" "+c.run, func(t *testing.T) {
			ran.Store(true)
			emulated.NeedTools(t, emulated.QEMU)
			t.Parallel()
			core := emulated.TakeCore(t)
			var log bytes.Buffer
			args, enough := moreArgs(t)
			cfg := nested.Config{
				Kernel: "../../kernel/vmlinuz", Package: "../../../" + c.pkg, Args: slices.Concat([]string{"-test.v", "-test.run=^" + c.run}, c.args, args),
				Tags: c.tags, Extra: exercise(t), MemoryMiB: emulated.MemoryMiB, Core: core, Log: io.MultiWriter(&log, t.Output()),
				Enough: enough, Bochs: processor, Processors: c.cpus, PreciseTimers: c.precise,
			}
			if processor != "" {
				cfg.Enough = max(enough, bochsEnough)
			}
			if c.guest {
				cfg.Disks = []string{emulated.GuestImage(t)}
			}
			if c.level3 {
				cfg.Extra["level3.initrd"] = level3(t)
			}
			if c.parted {
				cfg.Disks[0] = emulated.Parted(t, cfg.Disks[0])
			}
			if err := nested.Run(t.Context(), t.TempDir(), cfg); err != nil {
				t.Fatal(err)
			}
			if err := emulated.Passed(log.String()); err != nil {
				t.Error(err)
			}
		})
	}
}

// moreArgs are arguments for the test in the host from DUET_TEST_ARGS, and how much
// time of its own it may need: such a run takes as long as go test's -timeout permits.
func moreArgs(t *testing.T) (args []string, enough time.Duration) {
	t.Helper()
	args = strings.Fields(os.Getenv("DUET_TEST_ARGS"))
	if deadline, ok := t.Deadline(); ok && len(args) > 0 {
		return append(args, "-test.timeout="+time.Until(deadline).String()), time.Until(deadline)
	}
	return args, 0
}

// exercise is the small guest: our kernel, and image/exercise as its initramfs.
func exercise(t *testing.T) map[string]string {
	t.Helper()
	b, err := compile.Program(t.Context(), "../../exercise")
	if err != nil {
		t.Fatal(err)
	}
	return map[string]string{"guest.vmlinuz": "../../kernel/vmlinuz", "guest.initrd": initrdOf(t, b)}
}

// initrdOf writes an initramfs that has nothing but its first program, and returns its path.
func initrdOf(t *testing.T, b []byte) string {
	t.Helper()
	initrd := filepath.Join(t.TempDir(), "initrd")
	var out bytes.Buffer
	if err := nested.WriteInitrd(&out, map[string][]byte{"init": b}); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(initrd, out.Bytes(), 0o600); err != nil {
		t.Fatal(err)
	}
	return initrd
}

func TestPassed(t *testing.T) {
	for log, good := range map[string]bool{
		"=== RUN   TestA\n--- PASS: TestA (0.1s)\nPASS\n":                                     true,
		"=== RUN   TestA\n--- PASS: TestA (0.1s)\n--- SKIP: TestB (0.0s)\nPASS\n":             false,
		"testing: warning: no tests to run\nPASS\n":                                           false,
		"BusyBox v1--- PASS: TestA (0.1s)\nPASS\n":                                            true,
		"--- PASS: TestA (0.1s)\nlogin: --- SKIP: TestB (0.0s)\nPASS\n":                       false,
		"--- PASS: TestA (0.1s)\n    --- SKIP: TestA/with_a_tool_of_no_use_in_it\nPASS\n\r\n": false,
	} {
		if err := emulated.Passed(log); (err == nil) != good {
			t.Errorf("%q: %v", log, err)
		}
	}
}

package main

import (
	"bytes"
	"flag"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/duet-ft/duet/image/compile"
	"github.com/duet-ft/duet/image/tier"
)

var (
	interruptSeed = flag.Uint64("interrupt.seed", 1, "chooses the moments at which TestFirstBuildInterrupted presses Ctrl-C")
	interrupts    = flag.Int("interrupt.n", 2, "how many of them there are")
)

// finished matches the files that a build leaves in the cache on purpose.
var finished = regexp.MustCompile(`^(guest-base-\w+\.tar|(guest|minimal)-\w+\.img|lab-files-\w+|lab\.lock|bin)$`)

// TestFirstBuildInterrupted presses Ctrl-C while the demo builds its first guest, and the hosts' image with an empty
// build cache: no process may stay, no mount, and no temporary file.
func TestFirstBuildInterrupted(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 2, Minutes: 2})
	program := filepath.Join(t.TempDir(), "demo")
	if err := compile.File(t.Context(), program, "."); err != nil {
		t.Fatal(err)
	}
	moments := rand.New(rand.NewPCG(*interruptSeed, 2))
	for n := range *interrupts {
		// Most of these moments lie within a first build. A fast computer has finished it at the later ones.
		interruptAfter(t, program, []string{"minimal", "debian"}[n%2], time.Duration(moments.Int64N(int64(time.Minute))))
	}
}

func interruptAfter(t *testing.T, program, guest string, after time.Duration) {
	t.Helper()
	cache, scratch := t.TempDir(), t.TempDir()
	mark := "DUET_CACHE=" + cache
	cmd := exec.Command(program, "-guest", guest)
	cmd.Dir = "../.."
	cmd.Env = append(os.Environ(), mark, "TMPDIR="+scratch, "GOCACHE="+t.TempDir())
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	time.Sleep(after)
	if err := syscall.Kill(-cmd.Process.Pid, syscall.SIGINT); err != nil { // as a terminal does
		t.Fatal(err)
	}
	begin := time.Now()
	_ = cmd.Wait() // the code is looked at
	t.Logf("Ctrl-C after %v; ended after %v more:\n%s", after, time.Since(begin), &out)
	if code := cmd.ProcessState.ExitCode(); code != interrupted {
		t.Errorf("exit code %d", code)
	}
	for _, p := range withEnvironment(mark) {
		t.Errorf("still there: %s", p)
	}
	if mounts, err := os.ReadFile("/proc/mounts"); err != nil || bytes.Contains(mounts, []byte(cache)) {
		t.Errorf("mounts stay (%v):\n%s", err, mounts)
	}
	for _, dir := range []string{cache, scratch} {
		left, err := os.ReadDir(dir)
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range left {
			if f.Name() != "guest.lock" && (dir != cache || !finished.MatchString(f.Name())) {
				t.Errorf("%s stays in %s", f.Name(), dir)
			}
		}
	}
}

// withEnvironment lists the command lines of processes that were started with a variable.
func withEnvironment(variable string) (found []string) {
	all, _ := filepath.Glob("/proc/[0-9]*/environ") // the pattern is a good one
	for _, path := range all {
		env, err := os.ReadFile(path)
		if err != nil || !bytes.Contains(env, []byte(variable+"\x00")) {
			continue // it has ended, or is somebody else's
		}
		line, _ := os.ReadFile(filepath.Join(filepath.Dir(path), "cmdline"))
		found = append(found, filepath.Dir(path)+" "+strings.ReplaceAll(string(line), "\x00", " "))
	}
	return found
}

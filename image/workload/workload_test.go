package workload

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestStressNGVerdict runs the script with a stand-in that logs and exits as stress-ng 0.15 does.
func TestStressNGVerdict(t *testing.T) {
	script, err := Script("stress-ng")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		logged, status string
		good           bool
	}{
		{"info:  [7] dispatching hogs: 1 cpu", "0", true},
		{"fail:  [8] cpu: sqrt error detected on sqrt(4)", "0", false},
		{"error: [8] vm: cannot fork", "0", false},
		{"info:  [8] vm: no available memory, skipping stressor", "0", false},
		{"info:  [7] dispatching hogs: 1 cpu", "2", false},
	} {
		dir := t.TempDir()
		standIn := "#!/bin/sh\n[ $1 = --verify ] || exit 1\necho 'stress-ng: " + c.logged + "' >&2\n" +
			"echo 'stress-ng: info:  [7] successful run completed in 1.00s' >&2\nexit " + c.status
		if err := os.WriteFile(filepath.Join(dir, "stress-ng"), []byte(standIn), 0o700); err != nil {
			t.Fatal(err)
		}
		cmd := exec.CommandContext(t.Context(), "bash", "-c", string(script))
		cmd.Env = []string{"PATH=" + dir}
		out, err := cmd.CombinedOutput()
		if (err == nil) != c.good || !strings.Contains(string(out), c.logged) {
			t.Errorf("%q and status %s: the script ended with %v:\n%s", c.logged, c.status, err, out)
		}
	}
}

// TestPrepareCompilesWhatIsNeeded runs the script on its sources, with echo as the compiler.
func TestPrepareCompilesWhatIsNeeded(t *testing.T) {
	script, err := Script("prepare")
	if err != nil {
		t.Fatal(err)
	}
	dir, err := filepath.Abs("scripts")
	if err != nil {
		t.Fatal(err)
	}
	dry := strings.NewReplacer("/soak", `"$0"`, "gcc ", "echo ", "\nsync", "\n").Replace(string(script))
	sources, _ := fs.Glob(scripts, "scripts/*.c") // the pattern is well formed
	for named, want := range map[string]int{"": len(sources), "stress-ng": 0, "boot debugger prime": 2} {
		args := append([]string{"-c", dry, dir}, strings.Fields(named)...)
		out, err := exec.CommandContext(t.Context(), "sh", args...).CombinedOutput()
		if err != nil || strings.Count(string(out), "-o /var/tmp/") != want {
			t.Errorf("for %q, want %d programs: %v\n%s", named, want, err, out)
		}
	}
}

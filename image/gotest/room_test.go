package main

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/duet-ft/duet/image/compile"
	"github.com/duet-ft/duet/image/tier"
)

// TestInterrupted presses Ctrl-C while a test hangs that has started a process and written a file.
func TestInterrupted(t *testing.T) {
	tier.In(t, "slow")
	dir := t.TempDir()
	gotest, ready, temp := filepath.Join(dir, "gotest"), filepath.Join(dir, "ready"), filepath.Join(dir, "tmp")
	if err := os.Mkdir(temp, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := compile.File(t.Context(), gotest, "."); err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), gotest, "-count=1", "./testdata/hang")
	cmd.Env = append(os.Environ(), "HANG_READY="+ready, "TMPDIR="+temp, "DUET_CACHE="+filepath.Join(dir, "cache"))
	var said bytes.Buffer
	cmd.Stdout, cmd.Stderr = &said, &said
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	var pid int
	for look := time.NewTicker(20 * time.Millisecond); pid == 0; {
		select {
		case err := <-ended:
			t.Fatalf("it ended before the test hung: %v\n%s", err, said.String())
		case <-look.C:
			b, _ := os.ReadFile(ready) // it isn't there at first
			pid, _ = strconv.Atoi(string(b))
		}
	}
	if err := cmd.Process.Signal(os.Interrupt); err != nil {
		t.Fatal(err)
	}
	<-ended
	if code := cmd.ProcessState.ExitCode(); code != interrupted {
		t.Errorf("exit code %d\n%s", code, said.String())
	}
	if err := syscall.Kill(pid, 0); !errors.Is(err, syscall.ESRCH) {
		if state, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat"); !bytes.Contains(state, []byte(") Z ")) { // nobody may have reaped it
			t.Errorf("process %d is still there: %v, %s", pid, err, state)
		}
	}
	left, err := filepath.Glob(filepath.Join(temp, "*"))
	if err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}

package offline

import (
	"context"
	"os"
	"os/exec"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// TestOnlyTheProgramHasPriority runs itself again, because EnterWithPriority replaces a program.
func TestOnlyTheProgramHasPriority(t *testing.T) {
	const again = "DUET_TEST_PRIORITY"
	if os.Getenv(again) == "" {
		if out, _ := exec.Command("nice", "-n", "-1", "true").CombinedOutput(); len(out) > 0 {
			t.Skip("a higher priority needs root")
		}
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), again+"=1", inside+"=")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return
	}

	EnterWithPriority()
	// Each round keeps its thread, so the later rounds get threads that didn't exist at first.
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for round := 0; round < 8 && !t.Failed(); round++ {
		checked := make(chan struct{})
		go func() {
			runtime.LockOSThread()
			checkPriorities(ctx, t)
			close(checked)
			<-ctx.Done()
		}()
		<-checked
	}
}

// checkPriorities waits until the calling thread has priority, and then starts a program from it.
func checkPriorities(ctx context.Context, t *testing.T) {
	for tick := time.Tick(raiseEvery / 10); ; <-tick {
		attr, err := unix.SchedGetAttr(0, 0)
		if err != nil || ctx.Err() != nil {
			t.Errorf("a thread didn't get its priority: %+v, %v", attr, err)
			return
		}
		if attr.Nice == raisedNice {
			break
		}
	}
	if out, err := exec.Command("nice").Output(); string(out) != "0\n" {
		t.Errorf("a child process has the nice value %q: %v", out, err)
	}
}

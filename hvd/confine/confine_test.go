package confine

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	landlock "github.com/landlock-lsm/go-landlock/landlock/syscall"
	"golang.org/x/sys/unix"
)

// asChild has the test's program be a confined process, which reports what it can do.
const asChild = "DUET_TEST_CONFINED"

func TestMain(m *testing.M) {
	if dir := os.Getenv(asChild); dir != "" {
		if err := child(dir); err != nil {
			fmt.Println(err)
			os.Exit(1)
		}
		return
	}
	os.Exit(m.Run())
}

// layout makes a host's files, as far as a VM's process knows them.
func layout(t *testing.T) (dir string) {
	t.Helper()
	dir = t.TempDir()
	for _, name := range []string{"duet/host.json", "duet/host.key", "run/db/old.sock", "perm/secret"} {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(name), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// TestProcess has a process confine itself, and try what it should and what it shouldn't.
func TestProcess(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("a warden is user 0, and so has capabilities to lose")
	}
	// /tmp is left to be read, so what isn't must lie elsewhere.
	t.Setenv("TMPDIR", "/var/tmp")
	if err := os.MkdirAll("/var/tmp", 0o700); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, os.Args[0])
	cmd.Env = append(os.Environ(), asChild+"="+layout(t))
	out, err := cmd.CombinedOutput()
	if strings.Contains(string(out), noLandlock) {
		t.Skip(noLandlock)
	}
	if err != nil {
		t.Errorf("%v:\n%s", err, out)
	}
}

const noLandlock = "this kernel has no Landlock"

// child confines this process and says what is wrong with the result, one line each.
func child(dir string) error {
	in := func(name string) string { return filepath.Join(dir, name) }
	if _, err := landlock.LandlockGetABIVersion(); err != nil {
		return errors.New(noLandlock)
	}
	stop := make(chan struct{})
	defer close(stop)
	for range 3 { // threads that are there before must be confined as well
		go func() { runtime.LockOSThread(); <-stop }()
	}
	if err := Process(Paths{Config: in("duet/host.json"), Key: in("duet/host.key"), Run: in("run/db")}); err != nil {
		return err
	}
	var errs []error
	for what, err := range may(in) {
		if err != nil {
			errs = append(errs, fmt.Errorf("it can't %s: %w", what, err))
		}
	}
	for what, err := range mayNot(in) {
		if !errors.Is(err, os.ErrPermission) {
			errs = append(errs, fmt.Errorf("it can %s: %v", what, err))
		}
	}
	return errors.Join(append(errs, threads()...)...)
}

func may(in func(string) string) map[string]error {
	_, config := os.ReadFile(in("duet/host.json"))
	replaced := os.WriteFile(in("run/db/new"), nil, 0o600)
	l, listen := net.Listen("unix", in("run/db/api.sock"))
	if listen == nil {
		l.Close()
	}
	_, status := os.ReadFile("/proc/self/statm")
	tcp, network := net.Listen("tcp", "127.0.0.1:0")
	if network == nil {
		tcp.Close()
	}
	return map[string]error{
		"read host.json": config, "write to its own directory": replaced, "remove a socket": os.Remove(in("run/db/old.sock")),
		"serve its API": listen, "see what it uses": status, "use the network": network, "have its goroutines preempted": preempted(),
	}
}

// preempted has the runtime interrupt a goroutine that computes, which takes a signal from one thread to another. Where that isn't
// let through, it never returns.
func preempted() error {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	var done atomic.Bool
	go done.Store(true)
	for !done.Load() {
	}
	return nil
}

func mayNot(in func(string) string) map[string]error {
	_, secret := os.ReadFile(in("perm/secret"))
	return map[string]error{
		"read other files":        secret,
		"write host.json":         os.WriteFile(in("duet/host.json"), nil, 0o600),
		"put a file beside it":    os.WriteFile(in("duet/new"), nil, 0o600),
		"remove the host's key":   os.Remove(in("duet/host.key")),
		"start a program":         syscall.Exec("/proc/self/exe", []string{"x"}, nil),
		"mount":                   unix.Mount("none", in("run/db"), "tmpfs", 0, ""),
		"look into its parent":    unix.PtraceAttach(os.Getppid()),
		"set the clock":           unix.ClockSettime(unix.CLOCK_REALTIME, &unix.Timespec{Sec: 1}),
		"switch the computer off": unix.Reboot(unix.LINUX_REBOOT_CMD_CAD_OFF),
		"become another user":     unix.Setresuid(1, 1, 1),
	}
}

// threads says which threads kept capabilities, or system calls.
func threads() (errs []error) {
	tasks, err := os.ReadDir("/proc/self/task")
	if err != nil {
		return []error{err}
	}
	for _, task := range tasks {
		b, err := os.ReadFile("/proc/self/task/" + task.Name() + "/status")
		if err != nil {
			continue // it has ended
		}
		var seccomp bool
		for line := range strings.Lines(string(b)) {
			key, value, _ := strings.Cut(line, ":")
			value = strings.TrimSpace(value)
			switch key {
			case "Seccomp":
				seccomp = value == "2"
			case "CapPrm", "CapEff":
				var kept uint64
				for _, c := range keptCapabilities {
					kept |= 1 << c
				}
				if has, err := strconv.ParseUint(value, 16, 64); err != nil || has&^kept != 0 {
					errs = append(errs, fmt.Errorf("thread %s has %s %s", task.Name(), key, value))
				}
			}
		}
		if !seccomp {
			errs = append(errs, fmt.Errorf("thread %s may use all system calls", task.Name()))
		}
	}
	return errs
}

package main

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/image/child"
	"github.com/duet-ft/duet/image/internal/native"
)

// restartAfter is how long gokrazy's init waits until it starts a program again.
const restartAfter = time.Second

// powerOffSignal has init end the host.
const powerOffSignal = unix.SIGUSR2

// powerOff is the daemon's way to switch its host off.
func powerOff() error { return unix.Kill(1, powerOffSignal) }

// host is the first process of the namespaces.
type host struct {
	network *network
	daemon  atomic.Pointer[os.Process]
}

// runInit sets the host up, keeps its daemon running and carries out requests until the lab is
// gone.
func runInit(config string) error {
	if os.Getpid() != 1 { // else it would take this computer's mounts and processes for its own
		return errors.New("init has no namespaces of its own")
	}
	var cfg native.Config
	if err := json.Unmarshal([]byte(config), &cfg); err != nil {
		return err
	}
	for fd := range 1 + len(cfg.NICs) {
		unix.CloseOnExec(native.ControlFile + fd)
	}
	if err := makeRoot(cfg); err != nil {
		return fmt.Errorf("make the root file system: %w", err)
	}
	n, err := newNetwork(cfg)
	if err = errors.Join(err, relayAPI()); err == nil && cfg.Fast != nil {
		err = n.sendEnds(*cfg.Fast)
	}
	if err != nil {
		return fmt.Errorf("set up the network: %w", err)
	}
	h := &host{network: n}
	off := make(chan os.Signal, 1)
	signal.Notify(off, powerOffSignal)
	go func() {
		<-off
		os.Exit(0) // and with it all other processes
	}()
	go h.supervise(cfg.Core)
	control := os.NewFile(native.ControlFile, "control")
	for requests := bufio.NewScanner(control); ; {
		answer := ""
		if err != nil {
			answer = strings.ReplaceAll(err.Error(), "\n", "; ")
		}
		if _, err := fmt.Fprintln(control, answer); err != nil || !requests.Scan() {
			return err
		}
		request, argument, _ := strings.Cut(requests.Text(), " ")
		err = h.do(request, argument)
	}
}

// supervise starts the daemon whenever it has ended, and reaps what it leaves.
func (h *host) supervise(core *int) {
	if core != nil {
		runtime.LockOSThread() // the daemon inherits this thread's processors
		_ = child.Pin(*core)   // else it has all, which costs only time
	}
	for {
		cmd := exec.Command(program)
		cmd.Stdout, cmd.Stderr, cmd.Env = os.Stdout, os.Stdout, []string{}
		if err := cmd.Start(); err != nil {
			fmt.Fprintln(os.Stderr, "the daemon doesn't start:", err)
			os.Exit(1)
		}
		h.daemon.Store(cmd.Process)
		for pid := 0; pid != cmd.Process.Pid; {
			pid, _ = unix.Wait4(-1, nil, 0, nil) // it fails only for a signal
		}
		time.Sleep(restartAfter)
	}
}

func (h *host) do(request, argument string) error {
	const allOthers = -1
	switch request {
	case native.Freeze:
		h.network.freeze(true)
		return unix.Kill(allOthers, unix.SIGSTOP)
	case native.Thaw:
		h.network.freeze(false)
		return unix.Kill(allOthers, unix.SIGCONT)
	case native.KillDaemon:
		return h.daemon.Load().Kill()
	case native.KillVM:
		return kill("jailed", argument)
	case native.KillMirror:
		return kill("mirror", "")
	case native.Plug, native.Unplug:
		nic, err := strconv.Atoi(argument)
		if err != nil {
			return err
		}
		return h.network.nics[nic].plug(request == native.Plug)
	case native.PCIeError:
		return countPCIeErrors(1)
	}
	return fmt.Errorf("unknown request %q", request)
}

// kill kills a process by its first two arguments. The name "" matches any.
func kill(command, name string) error {
	all, _ := filepath.Glob("/proc/[0-9]*/cmdline") // the pattern is well formed
	for _, path := range all {
		text, _ := os.ReadFile(path) // its process may have ended
		args := strings.Split(string(text), "\x00")
		if len(args) > 2 && args[1] == command && (name == "" || args[2] == name) {
			pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(path)))
			return unix.Kill(pid, unix.SIGKILL)
		}
	}
	return fmt.Errorf("there is no process %s %q", command, name)
}

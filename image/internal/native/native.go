// Package native runs a host without an emulator: hvd's daemon, wardens and jailed VM processes in
// namespaces of their own, with the timings of a real server. Its VMs run the model guest,
// or with Config.KVM real ones.
//
// # Place
//
// image/lab starts such hosts in the place of QEMU's. Package host is the program inside.
//
//	this process --- control socket ---> init (PID 1) --> daemon --> warden --> jailed VM process
//	ether.Port <---- QEMU's framing ---> init <-> tap "eth0", "eth1", ...
//
// It needs user namespaces and /dev/net/tun, and no root. A native host has no kernel, watchdog,
// cgroups or clock of its own, and none of the programs of appliance.
package native

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"runtime/debug"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/image/child"
	"github.com/duet-ft/duet/image/compile"
	"github.com/duet-ft/duet/image/lab/transcript"
	"github.com/duet-ft/duet/image/progress"
)

// Race reports whether this program was built with the race detector.
func Race() bool {
	info, _ := debug.ReadBuildInfo()
	return slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
}

// Build compiles the hosts' program to path, with the race detector if this program has it.
func Build(ctx context.Context, path string, flags ...string) error {
	const host = "github.com/duet-ft/duet/image/internal/native/host"
	if Race() {
		return compile.FileWith(ctx, path, []string{"CGO_ENABLED=1"}, append(flags, "-race", host)...)
	}
	return compile.FileWith(ctx, path, nil, append(flags, host)...)
}

// Config describes a host. Its init gets it as JSON.
type Config struct {
	Program string // from Build
	Perm    string // the directory that is its /perm
	NICs    []NIC  // the first one is in the bridge
	Gateway netip.Addr
	// Core is the one processor that its programs get, counted among this process'; nil: all.
	Core *int
	Fast *Fast
	// Drives are its data disks; nil: it has none.
	Drives *Drives
	// KVM gives the host this computer's /dev/kvm. On a stock kernel, its VMs need checkpoints.
	KVM bool
	// Output gets what the host's programs print.
	Output io.Writer `json:"-"`
}

// DriveDir is where a host has Drives.Files. The paths in it are its disks' devices.
const DriveDir = "/disks"

// Drives are two directories with an entry for each data disk, under the same name.
type Drives struct {
	Files   string
	Sockets string // of package drive; empty: the host uses the files themselves
}

// NIC is a network interface.
type NIC struct {
	MAC     string
	Socket  string       // of its ether.Port
	Address netip.Prefix `json:",omitzero"` // beside the link-local one
}

// What init does on request: a line each, with an argument after a blank. It answers with a line,
// which is empty or the error.
const (
	Freeze     = "freeze"
	Thaw       = "thaw"
	KillDaemon = "kill-daemon"
	KillMirror = "kill-mirror"
	KillVM     = "kill-vm"    // its name, or none for any
	Plug       = "plug"       // a NIC's number
	Unplug     = "unplug"     // the same
	PCIeError  = "pcie-error" // a device reports an uncorrected one
)

// CompareMemoryFile in a host's /perm sets vmproc.Options.CompareMemory.
const CompareMemoryFile = "compare-memory"

// RunDir is the run directory of a host's daemon.
const RunDir = "/run/duet"

// ControlFile is init's descriptor of the control socket. Those of the NICs' sockets follow.
const ControlFile = 3

// Machine is a running host.
type Machine struct {
	Ends *Ends // nil without Config.Fast

	perm    string
	cmd     *exec.Cmd
	console *transcript.Log
	done    chan struct{}
	exit    error

	mu      sync.Mutex
	control *os.File
	answers *bufio.Reader
}

// Start switches a host on, and returns when its network is up. It dies with this process.
func Start(cfg Config) (*Machine, error) {
	text, err := json.Marshal(cfg)
	if err != nil {
		return nil, err
	}
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	m := &Machine{
		cmd: exec.Command(cfg.Program, "init", string(text)), console: transcript.New(), done: make(chan struct{}),
		control: os.NewFile(uintptr(pair[0]), "control"), perm: cfg.Perm,
	}
	m.answers = bufio.NewReader(m.control)
	m.cmd.Stdout, m.cmd.Stderr = cfg.Output, m.console
	m.cmd.SysProcAttr = child.Namespaces(unix.CLONE_NEWNS | unix.CLONE_NEWPID | unix.CLONE_NEWNET | unix.CLONE_NEWIPC)
	m.cmd.SysProcAttr.Setpgid = true
	if err := m.run(os.NewFile(uintptr(pair[1]), "control"), cfg.NICs); err != nil {
		m.control.Close()
		return nil, fmt.Errorf("a native host needs user namespaces: %w", err)
	}
	if cfg.Fast != nil {
		m.Ends, err = receiveEnds(m.control)
	}
	if err := errors.Join(err, m.answer()); err != nil {
		return nil, errors.Join(err, m.Kill())
	}
	return m, nil
}

// run starts init. That ends when its control socket is closed, and takes its namespace along.
func (m *Machine) run(control *os.File, nics []NIC) error {
	defer control.Close()
	m.cmd.ExtraFiles = []*os.File{control}
	for _, nic := range nics {
		conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: nic.Socket})
		if err != nil {
			return err
		}
		f, err := conn.File()
		if conn.Close(); err != nil {
			return err
		}
		defer f.Close()
		m.cmd.ExtraFiles = append(m.cmd.ExtraFiles, f)
	}
	if err := m.cmd.Start(); err != nil {
		return err
	}
	go func() {
		m.exit = m.cmd.Wait()
		m.control.Close()
		m.console.End()
		close(m.done)
	}()
	return nil
}

// Do has the host's init carry out a request.
func (m *Machine) Do(request ...any) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, err := fmt.Fprintln(m.control, request...); err != nil {
		return fmt.Errorf("the host is off: %w", err)
	}
	return m.answer()
}

func (m *Machine) answer() error {
	switch line, err := m.answers.ReadString('\n'); {
	case err != nil:
		<-m.done
		return fmt.Errorf("the host has ended (%v): %s", m.exit, m.console.Tail())
	case line != "\n":
		return errors.New(strings.TrimSpace(line))
	}
	return nil
}

// Freeze stops the host's programs and its NICs. Its clock goes on.
func (m *Machine) Freeze() error { return m.Do(Freeze) }

// Thaw undoes Freeze.
func (m *Machine) Thaw() error { return m.Do(Thaw) }

// Throttle lets the host run for a share of the time, between 0 and 1, until ctx ends.
func (m *Machine) Throttle(ctx context.Context, share float64) error {
	return child.Throttle(ctx, share, m.Freeze, m.Thaw)
}

// Kill ends the host as a power failure does: its NICs go first, so no connection is closed.
func (m *Machine) Kill() error {
	m.Ends.close()
	if err := m.cmd.Process.Kill(); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	<-m.done
	return nil
}

// Path is where this process finds a file of the host.
func (m *Machine) Path(inside string) string {
	return fmt.Sprint("/proc/", m.cmd.Process.Pid, "/root", inside)
}

// Console has what init has printed.
func (m *Machine) Console() *transcript.Log { return m.console }

// Done is closed when the host is off.
func (m *Machine) Done() <-chan struct{} { return m.done }

// Err is how init has ended, once Done is closed.
func (m *Machine) Err() error { return m.exit }

// Watch tells nothing: what a native host prints and sends shows its progress.
func (m *Machine) Watch() progress.Sample {
	return progress.Sample{Counts: map[string]progress.Count{}}
}

// Package qemu runs one emulated server: QEMU without acceleration by the CPU (TCG), which gives the host on it a
// /dev/kvm by nested SVM. Start, console, QMP, kill; no root. With Config.KVM it runs on
// this computer's processor instead.
//
// Used by image/lab for hosts with the image, and by image/nested for those that run one test. Imports
// hvd/kvm, image/lab/transcript and image/progress.
//
// Work-arounds that are always on with TCG, because QEMU's SVM loses interrupts when its threads race (seen with 7.2 and 10.0):
// each QEMU is pinned to one core, and the host's kernel is told highres=off nohz=off, so that its periodic timer
// heals a lost interrupt at the next tick. Should one get lost all the same, a watchdog says so. And no_timer_check: on a
// busy computer ticks come too late for the kernel's test of its timer, which ends in a panic.
package qemu

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/image/child"
	"github.com/duet-ft/duet/image/inputs"
	"github.com/duet-ft/duet/image/lab/transcript"
	"github.com/duet-ft/duet/image/progress"
)

const (
	binary = "qemu-system-x86_64"
	// KernelQuirks are the work-arounds on the host's kernel command line. Who boots by firmware has to put them there.
	KernelQuirks = "highres=off nohz=off no_timer_check"
	// watchEvery is how often the watchdog looks.
	watchEvery = time.Second
	// killWait is how long Close waits for a killed QEMU to be gone.
	killWait = 10 * time.Second
)

// Where OVMF's code and variables are (Debian's package ovmf).
const (
	FirmwareCode      = "/usr/share/OVMF/OVMF_CODE_4M.fd"
	FirmwareVariables = "/usr/share/OVMF/OVMF_VARS_4M.fd"
)

// buses are the ways to connect the disk.
var buses = map[string][]string{
	"virtio": {"-device", "virtio-blk-pci,drive=disk,bootindex=1"},
	"usb":    {"-device", "qemu-xhci", "-device", "usb-storage,drive=disk,bootindex=1"},
	"nvme":   {"-device", "nvme,drive=disk,serial=duet,bootindex=1"},
	"sata":   {"-device", "ide-hd,drive=disk,bus=ide.0,bootindex=1"},
}

// lostInterrupt is what the watchdog reports.
const lostInterrupt = "L1 lost an interrupt (known QEMU SVM bug): no CPU time, no console output and no frames for 15 s"

// Config describes a machine.
type Config struct {
	// Name names the machine in messages.
	Name string
	// Dir is where its firmware's variables and console.log are kept; it is made if it is missing.
	Dir string
	// Sockets is where its QMP socket is made, a short path; empty means Dir.
	Sockets string
	// Program is another QEMU than the installed one.
	Program string
	// KVM runs the machine on this computer's /dev/kvm, on any of its cores.
	KVM bool
	// MemoryMiB is the machine's memory.
	MemoryMiB int
	// Processors is how many the machine has; 0 means 1. One thread emulates them in turn: with a thread for each, virtual machines inside
	// this one die now and then in their first instructions (2 of 20, QEMU 7.2).
	Processors int
	// Core is the processor of this computer that QEMU is pinned to, counted from 0 among those that this process
	// may use and modulo their number.
	Core int
	// Disk is a raw disk image; empty means none. Bus is what it is on: virtio, usb, nvme or sata; empty means virtio.
	Disk, Bus string
	// Kernel, Initrd and Cmdline are for a direct boot; with an empty Kernel the machine boots from its disk by UEFI.
	Kernel, Initrd, Cmdline string
	// NICs in the order in which the machine finds them.
	NICs []NIC
	// Extra are further arguments for QEMU. Ahead are those whose devices come before the disk and the NICs on the bus.
	Extra, Ahead []string
	// Progress counts what the machine does on its networks, for the watchdog; nil means nothing is counted.
	Progress func() uint64
	// Report gets the watchdog's line; nil means it goes to standard error.
	Report func(line string)
	// Console gets what the machine prints as it prints it, beside console.log; nil means nobody does.
	Console io.Writer
	// CountInstructions makes the machine's clock count them: one a nanosecond, idle time skipped. A processor time
	// that its kernel measures is then an exact number of instructions, the same on every computer. It runs at about
	// half the speed, and loops that wait by PAUSE take long.
	CountInstructions bool
	// PreciseTimers has the timers of a directly booted kernel expire when they are due, and not at its next tick, up to 4 ms later. It is for
	// machines that count instructions, whose timers QEMU runs on the processor's own thread; others may lose an interrupt for ever.
	PreciseTimers bool
}

// NIC is a network interface: virtio-net on a stream socket (package ether).
type NIC struct {
	MAC    string
	Socket string
	// Boot has the firmware look here first for something to boot.
	Boot bool
}

// Machine is a running QEMU.
type Machine struct {
	cfg     Config
	cmd     *exec.Cmd
	console *transcript.Log
	log     *os.File
	stdin   io.WriteCloser
	qmp     qmp
	done    chan struct{}
	exit    error // valid when done is closed
	stopped chan bool
}

// Start starts the machine. It runs until it powers off, is killed, or this process ends.
func Start(cfg Config) (*Machine, error) {
	if err := os.MkdirAll(cfg.Dir, 0o755); err != nil {
		return nil, err
	}
	m := &Machine{cfg: cfg, console: transcript.New(), done: make(chan struct{}), stopped: make(chan bool, 16)}
	m.qmp.path = filepath.Join(cmp.Or(cfg.Sockets, cfg.Dir), strings.ReplaceAll(cfg.Name, " ", "-")+".qmp")
	args, err := arguments(cfg, m.qmp.path)
	if err != nil {
		return nil, err
	}
	if m.log, err = os.OpenFile(filepath.Join(cfg.Dir, "console.log"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644); err != nil {
		return nil, err
	}
	m.cmd = exec.Command(cmp.Or(cfg.Program, binary), args...)
	// Pdeathsig: no QEMU outlives a test that was killed.
	m.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: unix.SIGKILL, Setpgid: true}
	if m.stdin, err = m.cmd.StdinPipe(); err != nil {
		return nil, err
	}
	out, err := m.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	started := make(chan error, 1)
	go m.own(out, started)
	if err := <-started; err != nil {
		m.log.Close()
		if errors.Is(err, exec.ErrNotFound) {
			err = fmt.Errorf("%s is missing: install the package qemu-system-x86", binary)
		}
		return nil, err
	}
	if !cfg.KVM { // on KVM, an idle machine uses no CPU time
		go m.watch()
	}
	return m, nil
}

// own starts QEMU on its core and waits for its end. It keeps its thread: a child inherits the thread's core, and is
// killed with the thread that made it.
func (m *Machine) own(out io.Reader, started chan<- error) {
	runtime.LockOSThread() // never unlocked: the thread ends with this function, and its affinity with it
	var stderr strings.Builder
	m.cmd.Stderr = &stderr
	if !m.cfg.KVM {
		if err := child.Pin(m.cfg.Core); err != nil {
			started <- err
			return
		}
	}
	if err := m.cmd.Start(); err != nil {
		started <- err
		return
	}
	started <- nil
	to := []io.Writer{m.console, m.log}
	if m.cfg.Console != nil {
		to = append(to, m.cfg.Console)
	}
	_, _ = io.Copy(io.MultiWriter(to...), out) // ends with QEMU, which the next line asks for
	m.console.End()
	m.exit = m.cmd.Wait()
	if text := strings.TrimSpace(stderr.String()); text != "" {
		m.exit = fmt.Errorf("QEMU of %s ended: %w: %s", m.cfg.Name, cmp.Or(m.exit, errors.New("no error")), text)
	}
	m.log.Close()
	close(m.done)
}

// arguments makes QEMU's command line.
func arguments(cfg Config, qmpPath string) ([]string, error) {
	args := []string{
		"-machine", "q35", "-smp", strconv.Itoa(max(1, cfg.Processors)), "-m", strconv.Itoa(cfg.MemoryMiB),
		"-nodefaults", "-no-user-config", "-display", "none",
		"-chardev", "stdio,id=console,signal=off", "-serial", "chardev:console",
		"-qmp", "unix:" + qmpPath + ",server=on,wait=off",
		"-device", "virtio-rng-pci",
	}
	cpu, quirks := processor(cfg)
	args = append(args, cpu...)
	if cfg.CountInstructions {
		args = append(args, "-icount", "shift=0,sleep=off")
	}
	if cfg.Kernel != "" {
		cmdline := strings.TrimSpace(cfg.Cmdline + " " + quirks)
		if !cfg.KVM && !cfg.CountInstructions { // first, so that the caller's own rate counts
			cmdline = emulatedTSCRate() + " " + cmdline
		}
		if cfg.PreciseTimers {
			cmdline += " highres=on" // the last one counts
		}
		inputs.Note(cfg.Kernel)
		args = append(args, "-kernel", cfg.Kernel, "-append", cmdline)
		if cfg.Initrd != "" {
			args = append(args, "-initrd", cfg.Initrd)
		}
	} else {
		vars := filepath.Join(cfg.Dir, "uefi-vars.fd")
		if err := firmwareVars(vars); err != nil {
			return nil, err
		}
		args = append(args,
			"-drive", "if=pflash,unit=0,format=raw,readonly=on,file="+FirmwareCode,
			"-drive", "if=pflash,unit=1,format=raw,file="+vars)
	}
	args = append(args, cfg.Ahead...)
	if cfg.Disk != "" {
		args = append(args, "-drive", "if=none,id=disk,format=raw,cache=unsafe,file="+cfg.Disk)
		args = append(args, buses[cmp.Or(cfg.Bus, "virtio")]...)
	}
	for i, n := range cfg.NICs {
		device := fmt.Sprintf("virtio-net-pci,netdev=net%d,mac=%s,romfile=", i, n.MAC)
		if n.Boot {
			device += ",bootindex=0"
		}
		args = append(args, "-netdev", fmt.Sprintf("stream,id=net%d,server=off,addr.type=unix,addr.path=%s", i, n.Socket), "-device", device)
	}
	return append(args, cfg.Extra...), nil
}

// firmwareVars gives the machine its own copy of the firmware's variables, once.
func firmwareVars(path string) error {
	if _, err := os.Stat(path); err == nil {
		return nil
	}
	b, err := os.ReadFile(FirmwareVariables)
	if err != nil {
		return fmt.Errorf("the UEFI firmware is missing (%w): install the package ovmf", err)
	}
	return os.WriteFile(path, b, 0o644)
}

// Wait returns the first console line at or after from that re matches; see [transcript.Log.Wait].
func (m *Machine) Wait(ctx context.Context, re *regexp.Regexp, from transcript.Mark) (string, error) {
	line, err := m.console.Wait(ctx, re, from)
	if err != nil {
		return "", fmt.Errorf("%s: %w", m.cfg.Name, err)
	}
	return line, nil
}

// Console is the machine's serial port.
func (m *Machine) Console() *transcript.Log { return m.console }

// Type writes to the machine's serial port.
func (m *Machine) Type(s string) error {
	_, err := io.WriteString(m.stdin, s)
	return err
}

// Kill ends QEMU by SIGKILL, as a power failure ends a host, and returns when it is gone.
func (m *Machine) Kill() error {
	if err := m.cmd.Process.Kill(); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	select {
	case <-m.done:
		return nil
	case <-time.After(killWait):
		return fmt.Errorf("QEMU of %s is still there %v after SIGKILL", m.cfg.Name, killWait)
	}
}

// Done is closed when QEMU has ended; Err then tells how.
func (m *Machine) Done() <-chan struct{} { return m.done }

// On says that QEMU runs; a nil machine was never started.
func (m *Machine) On() bool {
	if m == nil {
		return false
	}
	select {
	case <-m.done:
		return false
	default:
		return true
	}
}

// Err is how QEMU ended; nil while it runs, and after an orderly end.
func (m *Machine) Err() error {
	if m.On() {
		return nil
	}
	return m.exit
}

// PID is QEMU's process.
func (m *Machine) PID() int { return m.cmd.Process.Pid }

// CPUTime is how much processor time QEMU has used, in all its threads.
func (m *Machine) CPUTime() (time.Duration, error) {
	ran, _, err := m.Scheduled()
	return ran, err
}

// Scheduled is for how long QEMU's threads, all together, have run so far, and for how long they could have but had no processor.
func (m *Machine) Scheduled() (ran, waited time.Duration, err error) { return child.Scheduled(m.PID()) }

// Watch tells what shows that the machine gets on.
func (m *Machine) Watch() progress.Sample {
	s := progress.Sample{Counts: map[string]progress.Count{m.cfg.Name + "'s console": {N: m.console.Bytes()}}}
	if ran, waited, err := m.Scheduled(); err == nil { // else it has ended
		s.Machines = map[string]progress.Use{m.cfg.Name: {Ran: ran, Waited: waited}}
	}
	return s
}

// runnable says that a thread of QEMU's runs or waits for a processor. Where this computer is busy, a machine may get none
// for long: that is no halt.
func (m *Machine) runnable() bool {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", m.PID())) // the pattern is a good one
	return slices.ContainsFunc(threads, func(path string) bool {
		b, err := os.ReadFile(path)
		_, state, _ := strings.Cut(string(b), ") ") // proc(5): the state follows the program's name
		return err == nil && strings.HasPrefix(state, "R")
	})
}

func (m *Machine) running(yes bool) {
	select {
	case m.stopped <- !yes:
	default:
	}
}

// watch is the watchdog.
func (m *Machine) watch() {
	tick := time.NewTicker(watchEvery)
	defer tick.Stop()
	start := time.Now()
	var s stall
	running := true
	for {
		select {
		case <-m.done:
			return
		case stopped := <-m.stopped:
			running = !stopped
		case <-tick.C:
			cpu, err := m.CPUTime()
			if err != nil {
				continue
			}
			progress := m.console.Bytes()
			if m.cfg.Progress != nil {
				progress += m.cfg.Progress()
			}
			if s.observe(time.Since(start), cpu, progress, running && !m.runnable()) {
				m.report(fmt.Sprintf("%s: %s", m.cfg.Name, lostInterrupt))
			}
		}
	}
}

func (m *Machine) report(line string) {
	if m.cfg.Report != nil {
		m.cfg.Report(line)
		return
	}
	fmt.Fprintln(os.Stderr, line)
}

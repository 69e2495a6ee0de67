// Package bochs runs a machine in Bochs, which has Intel's VMX. QEMU emulates only AMD's SVM.
//
// # Place
//
// image/nested and image/lab start their hosts here when a test asks for one of Bochs' processors. It imports image/{child,guest,progress}
// and image/lab/{ether,transcript}.
//
// # The machine
//
// It has processors with EPT and unrestricted guests, and no performance counters. It boots a kernel and an initramfs from a CD with
// ISOLINUX, and may have up to three IDE disks. Its clock counts instructions, and Linux is told that 300 million make a second, much as in QEMU. So a machine that halts
// costs little time, and a busy computer changes nothing in it. Bochs opens no window and no port.
//
// A machine on a network has to keep time with others. It executes 15 million instructions in a real second at most, and its Linux is told that
// 100 million make a second. So all such machines are slow alike, whether they work or halt.
// Each needs a free core for that: a starved machine's clock lags, and it misses its heartbeats.
//
// Source: Bochs' user manual, "The configuration file bochsrc".
package bochs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/duet-ft/duet/image/child"
	"github.com/duet-ft/duet/image/lab/transcript"
	"github.com/duet-ft/duet/image/progress"
)

// Bochs' names for the processors of the tests.
const (
	Intel = "tigerlake" // its Skylake lacks the MSR for defences against speculation
	AMD   = "ryzen"
)

// Config describes a machine.
type Config struct {
	Name                    string // for messages; empty: the host
	Files                   Files
	Dir                     string // gets the CD, the configuration and Bochs' own log
	Processor               string // Intel if empty
	Processors              int    // 0 means 1
	MemoryMiB               int
	Kernel, Initrd, Cmdline string    // Initrd may be empty
	NIC                     *NIC      // or nil
	Disks                   []string  // raw images: /dev/sda, sdb, sdc; what the machine writes is dropped at its end
	Console                 io.Writer // gets what the serial port prints; may be nil
}

// Machine is a running Bochs.
type Machine struct {
	name    string
	cmd     *exec.Cmd
	wire    *wire // or nil
	kill    context.CancelFunc
	console *transcript.Log
	done    chan struct{}
	exit    error // valid when done is closed
}

// Start starts the machine. It runs until it powers off, is killed, or ctx ends.
func Start(ctx context.Context, cfg Config) (*Machine, error) {
	if err := prepare(ctx, cfg); err != nil {
		return nil, err
	}
	serial, port, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer port.Close()
	m := &Machine{name: cmp.Or(cfg.Name, "the host") + " in Bochs", console: transcript.New(), done: make(chan struct{})}
	if cfg.NIC != nil {
		if m.wire, err = plug(cfg.Dir, *cfg.NIC); err != nil {
			return nil, errors.Join(err, serial.Close())
		}
	}
	ctx, m.kill = context.WithCancel(ctx)
	m.cmd = cfg.Files.command(ctx, cfg.Dir)
	m.cmd.ExtraFiles = []*os.File{port}
	started := make(chan error, 1)
	go m.own(cfg, serial, started)
	if err := <-started; err != nil {
		m.kill()
		m.wire.close()
		return nil, fmt.Errorf("start Bochs: %w", err)
	}
	return m, nil
}

// own starts Bochs and waits for its end. It keeps its thread, since Bochs is killed with the thread that made it.
func (m *Machine) own(cfg Config, serial *os.File, started chan<- error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	defer serial.Close()
	err := m.cmd.Start()
	if started <- err; err != nil {
		return
	}
	_, _ = io.Copy(io.MultiWriter(m.console, cmp.Or(cfg.Console, io.Discard)), serial) // ends with Bochs, which Wait asks for
	m.console.End()
	if err := m.cmd.Wait(); err != nil {
		log, _ := os.ReadFile(filepath.Join(cfg.Dir, logFile)) // without it, the status is all that is known
		m.exit = whyEnded(err, string(log))
	}
	m.wire.close()
	close(m.done)
}

// whyEnded finds the cause in Bochs' log. Bochs ends with a status of 1 also when the machine has switched itself off.
func whyEnded(status error, log string) error {
	_, cause, found := strings.Cut(log, ">>PANIC<< ")
	cause, _, _ = strings.Cut(cause, "\n")
	switch {
	case strings.Contains(cause, "soft power off"):
		return nil
	case found:
		return errors.New("the machine in Bochs has stopped: " + cause)
	}
	return fmt.Errorf("the process of Bochs has ended: %w", status)
}

// Console is the machine's serial port.
func (m *Machine) Console() *transcript.Log { return m.console }

// Done is closed when Bochs has ended.
func (m *Machine) Done() <-chan struct{} { return m.done }

// Err waits for the end of Bochs, and is nil if the machine has switched itself off.
func (m *Machine) Err() error {
	<-m.done
	return m.exit
}

// Kill ends Bochs, and returns when it is gone.
func (m *Machine) Kill() error {
	m.kill()
	<-m.done
	return nil
}

// Watch tells what shows that the machine gets on.
func (m *Machine) Watch() progress.Sample {
	name := m.name
	s := progress.Sample{Counts: map[string]progress.Count{"the console of " + name: {N: m.console.Bytes()}}}
	if ran, waited, err := child.Scheduled(m.cmd.Process.Pid); err == nil { // else it has ended
		s.Machines = map[string]progress.Use{name: {Ran: ran, Waited: waited}}
	}
	return s
}

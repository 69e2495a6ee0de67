package qemu

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"

	"github.com/duet-ft/duet/image/child"
)

// Stop freezes the machine's CPU, as a host that hangs; Cont lets it go on.
func (m *Machine) Stop(ctx context.Context) error {
	m.running(false)
	return m.qmp.execute(ctx, "stop", nil, nil)
}

// Cont undoes Stop.
func (m *Machine) Cont(ctx context.Context) error {
	err := m.qmp.execute(ctx, "cont", nil, nil)
	m.running(true)
	return err
}

// Freeze stops QEMU itself by SIGSTOP: unlike with Stop, the machine's clock goes on, and its kernel finds when it wakes up
// that time has passed. Thaw undoes it.
func (m *Machine) Freeze() error {
	m.running(false)
	return m.signal(syscall.SIGSTOP)
}

// Thaw undoes Freeze.
func (m *Machine) Thaw() error {
	err := m.signal(syscall.SIGCONT)
	m.running(true)
	return err
}

// Throttle lets the machine run for a share of the time, between 0 and 1, until ctx ends.
func (m *Machine) Throttle(ctx context.Context, share float64) error {
	return child.Throttle(ctx, share,
		func() error { return m.signal(syscall.SIGSTOP) }, func() error { return m.signal(syscall.SIGCONT) })
}

func (m *Machine) signal(s syscall.Signal) error {
	if err := m.cmd.Process.Signal(s); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("QEMU of %s: %w", m.cfg.Name, err)
	}
	return nil
}

// SysRq gives the machine's kernel a command of the magic SysRq key over its serial port: a break, then the key. What
// there is depends on the kernel (Linux, admin-guide/sysrq): c panics, f kills the process with the most memory.
func (m *Machine) SysRq(ctx context.Context, key byte) error {
	if err := m.qmp.execute(ctx, "chardev-send-break", map[string]any{"id": "console"}, nil); err != nil {
		return err
	}
	return m.Type(string(key))
}

// Reset is the machine's reset button.
func (m *Machine) Reset(ctx context.Context) error {
	return m.qmp.execute(ctx, "system_reset", nil, nil)
}

// Query runs any QMP command and decodes what it returns into out, if that is not nil.
func (m *Machine) Query(ctx context.Context, command string, args, out any) error {
	return m.qmp.execute(ctx, command, args, out)
}

// Package lio runs Linux's own iSCSI target in an emulated machine. It is the target that most servers and storage
// appliances serve volumes with, and it lives in the kernel, so tests can't start it as a program.
//
// # Place
//
// Tests of hvd/iscsi and hvd/volume use it, by image/internal/liotest, and image/pairlab; targets that are programs are in image/target. Of ours it
// imports image/compile, image/lab/qemu for the machine, image/nested for the form of its initramfs, and hvd/boot/ext4 to read the kernel.
//
// # How
//
//	image/guest's disk --kernel, modules--> initramfs + init --QEMU--> target on 127.0.0.1, two ports
//	                                           ^                          |
//	                          steps.go, settings in configfs          volume.img by virtio-blk
//
// Its backstore is "fileio", unless a test asks for Config.Block. With "block", Linux before 6.2 hangs for good, with all
// sessions and logins, when a connection breaks in the middle of a COMPARE AND WRITE: the second half is begun by the interrupt that ends the first one.
//
// # What it answers
//
// Seen with Linux 6.1 and 6.12, by TestLIOTroubles and TestLIOFull of hvd/iscsi:
//
//   - Any error of the disk below, be it a bad block or a full thin volume, is "logical unit communication failure" (sense 2/08/00), at once.
//   - So is a REGISTER without a folder for registrations (Config.NoSaved), which has registered all the same.
//   - A COMPARE AND WRITE that it refuses for a reservation has it work on several at a time from then on: see hvd/iscsi/permit.go.
//   - A login that replaces a session waits for its writes and both halves of its COMPARE AND WRITE
//     (TestLIOFenceWaitsForWrite, TestLIOLoginWaitsForSwap).
//   - A session that ends behind an ORDERED command hangs the target: see hvd/iscsi/settle.go.
//   - A failed writeback drops the data, and fails one flush of any session (TestLIOKeepsAcknowledgedWrites; 6.1).
//   - A flush takes as long as the disk does. The connection answers nothing meanwhile.
//
// # The machine
//
// The kernel is the unmodified one of the tests' Debian guest. The volume is a file: Restart is a power cut, behind which
// what the target had in its memory is gone, registrations of initiators included, and what it wrote is there.
package lio

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/duet-ft/duet/image/compile"
	"github.com/duet-ft/duet/image/lab/qemu"
	"github.com/duet-ft/duet/image/nested"
	"github.com/duet-ft/duet/image/progress"
	"golang.org/x/sys/unix"
)

const (
	// IQN is the target's name; its volume is LUN 0.
	IQN = "iqn.2024-01.org.duet-ft:lio"
	// memoryMiB is the machine's memory.
	memoryMiB = 256
)

// Target is a running machine with its target.
type Target struct {
	cfg     Config
	kernel  string
	initrd  string
	ports   [2]int
	machine *qemu.Machine
}

// Start boots the machine and returns when its target serves.
func Start(ctx context.Context, cfg Config) (*Target, error) {
	cfg, err := cfg.withVolume()
	if err != nil {
		return nil, err
	}
	t := &Target{cfg: cfg, kernel: filepath.Join(cfg.Dir, "vmlinuz"), initrd: filepath.Join(cfg.Dir, "initrd")}
	if err := t.prepare(ctx); err != nil {
		return nil, err
	}
	if err := t.findPorts(); err != nil {
		return nil, err
	}
	return t, t.boot(ctx)
}

// findPorts looks for free ports. Both are held until they are found, so that they differ.
func (t *Target) findPorts() error {
	for i := range t.ports {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return err
		}
		defer ln.Close()
		t.ports[i] = ln.Addr().(*net.TCPAddr).Port
	}
	return nil
}

// prepare makes the volume and what the machine boots from.
func (t *Target) prepare(ctx context.Context) error {
	k, err := readKernel(t.cfg.Guest, t.cfg.Kernel)
	if err != nil {
		return err
	}
	files := k.modules
	if files["init"], err = compile.Program(ctx, "github.com/duet-ft/duet/image/lio/init"); err != nil {
		return err
	}
	files["steps"] = []byte(t.cfg.steps(k.order))
	f, err := os.Create(t.initrd)
	if err != nil {
		return err
	}
	w := bufio.NewWriter(f)
	if err := errors.Join(nested.WriteInitrd(w, files), w.Flush(), f.Close(), os.WriteFile(t.kernel, k.vmlinuz, 0o600)); err != nil {
		return err
	}
	return nil
}

var served = regexp.MustCompile(`TARGET (SERVES|FAILED.*)|Kernel panic.*`)

func (t *Target) boot(ctx context.Context) error {
	sockets, err := os.MkdirTemp("", "duet-lio-") // a socket's path must be short
	if err != nil {
		return err
	}
	defer os.RemoveAll(sockets) // QMP isn't used
	t.machine, err = qemu.Start(qemu.Config{
		Name: "the target", Dir: t.cfg.Dir, Sockets: sockets, MemoryMiB: memoryMiB + int(t.cfg.Room>>20), Core: t.cfg.Core,
		Kernel: t.kernel, Initrd: t.initrd, Cmdline: nested.Cmdline,
		Extra: []string{
			"-no-reboot",
			"-drive", t.cfg.drive("volume"),
			"-device", "virtio-blk-pci,drive=volume",
			"-netdev", fmt.Sprintf("user,id=net,restrict=on,hostfwd=tcp:127.0.0.1:%d-:%d,hostfwd=tcp:127.0.0.1:%d-:%d",
				t.ports[0], portals[0], t.ports[1], portals[1]),
			"-device", "virtio-net-pci,netdev=net,romfile=",
		},
	})
	if err != nil {
		return err
	}
	ctx, cancel := progress.Context(ctx, t.machine.Watch)
	defer cancel()
	line, err := t.machine.Wait(ctx, served, 0)
	if err == nil && !strings.Contains(line, "TARGET SERVES") { // the line may not be at its end yet
		err = errors.New(line)
	}
	if err != nil {
		return fmt.Errorf("the target doesn't serve: %w; it said at last:\n%s", errors.Join(err, t.Kill()), t.machine.Console().Tail())
	}
	return nil
}

// Portals are the two host:port pairs to log in to, of one portal group.
func (t *Target) Portals() [2]string {
	return [2]string{fmt.Sprintf("127.0.0.1:%d", t.ports[0]), fmt.Sprintf("127.0.0.1:%d", t.ports[1])}
}

// Kill switches the machine off, without warning.
func (t *Target) Kill() error { return t.machine.Kill() }

// Restart cuts the machine's power and boots it again, on the same ports.
func (t *Target) Restart(ctx context.Context) error {
	if err := t.Kill(); err != nil {
		return err
	}
	return t.boot(ctx)
}

// Unmap takes the volume away from LUN 0 while initiators use it, as an administrator does by targetcli.
func (t *Target) Unmap(ctx context.Context) error { return t.do(ctx, t.cfg.unmapUnit()) }

// Map has LUN 0 be the volume again, or another one.
func (t *Target) Map(ctx context.Context, other bool) error {
	if other {
		return t.do(ctx, t.cfg.mapUnit(another))
	}
	return t.do(ctx, t.cfg.mapUnit(t.cfg.backstore()))
}

// Widen gives a thin volume other room than Config.Room, in bytes.
func (t *Target) Widen(ctx context.Context, room int64) error {
	return t.do(ctx, []string{t.cfg.widen(room)})
}

// DropCache evicts the clean pages of the machine's page cache, so that reads show what its disk has.
func (t *Target) DropCache(ctx context.Context) error {
	return t.do(ctx, []string{"write /proc/sys/vm/drop_caches 3"})
}

// do has the machine's init take some more steps.
func (t *Target) do(ctx context.Context, steps []string) error {
	ctx, cancel := progress.Context(ctx, t.machine.Watch)
	defer cancel()
	for _, s := range steps {
		from := t.machine.Console().Now()
		if err := t.machine.Type(s + "\n"); err != nil {
			return err
		}
		line, err := t.machine.Wait(ctx, regexp.MustCompile("^(DONE|FAILED) "+regexp.QuoteMeta(s)), from)
		if err == nil && !strings.HasPrefix(line, "DONE") {
			err = errors.New(line)
		}
		if err != nil {
			return fmt.Errorf("the target, told to %s: %w", s, err)
		}
	}
	return nil
}

// Allocated is how many bytes the volume takes on this computer's disk: less than its size, where blocks were never written or
// were given back.
func (t *Target) Allocated() (int64, error) {
	var st unix.Stat_t
	err := unix.Stat(t.cfg.File, &st)
	return st.Blocks * 512, err
}

// Log writes what the machine printed to w, and why it has ended if it has.
func (t *Target) Log(w io.Writer) error {
	text := t.machine.Console().Tail()
	if !t.machine.On() {
		text += fmt.Sprintf("\nthe machine has ended: %v\n", t.machine.Err())
	}
	_, err := io.WriteString(w, text)
	return err
}

package nativetest

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/compile"
	"github.com/duet-ft/duet/image/lab"
	"github.com/duet-ft/duet/image/lab/ether"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

// The owner's computer is a network namespace with one NIC on the lab's switch. So duet uses the
// addresses that the hosts tell, and reaches nothing else.
const (
	computerPort   = "DUET_TEST_PORT" // in the environment: the test binary is that computer
	computerNumber = 99
)

func init() {
	socket := os.Getenv(computerPort)
	if socket == "" {
		return
	}
	if err := joinLab(socket); err != nil {
		fmt.Fprintln(os.Stderr, "the computer has no network:", err)
		os.Exit(3)
	}
	cmd := exec.Command(os.Args[1], os.Args[2:]...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	_ = cmd.Run() // the exit status tells
	os.Exit(cmd.ProcessState.ExitCode())
}

// joinLab makes a tap, and carries its frames from and to a port of the switch.
func joinLab(socket string) error {
	port, portErr := net.Dial("unix", socket)
	fd, tunErr := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC, 0)
	request, nameErr := unix.NewIfreq("eth0")
	mac, macErr := net.ParseMAC(lab.MAC(computerNumber))
	address, err := netlink.ParseAddr(lab.IP(computerNumber) + "/24")
	if err := errors.Join(portErr, tunErr, nameErr, macErr, err); err != nil {
		return err
	}
	request.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI)
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		return err
	}
	link, err := netlink.LinkByName("eth0")
	if err != nil {
		return err
	}
	tap := os.NewFile(uintptr(fd), "tap")
	go func() {
		for in := bufio.NewReaderSize(port, ether.MaxFrame); ; {
			frame, err := ether.ReadFrame(in)
			if err != nil {
				return
			}
			_, _ = tap.Write(frame) // as a wire, it may lose the frame
		}
	}()
	go func() {
		frame := make([]byte, ether.MaxFrame)
		for n, err := tap.Read(frame); err == nil; n, err = tap.Read(frame) {
			_, _ = port.Write(ether.AppendFrame(nil, frame[:n]))
		}
	}()
	return errors.Join(netlink.LinkSetHardwareAddr(link, mac), netlink.AddrAdd(link, address), netlink.LinkSetUp(link))
}

// computer runs duet on the owner's computer.
type computer struct {
	t            *testing.T
	ctx          context.Context
	program, dir string
	env          []string
}

var buildCLI = sync.OnceValue(func() error {
	return compile.File(context.Background(), filepath.Join(buildDir, "duet"), "../../../appliance/duet")
})

func newComputer(ctx context.Context, t *testing.T, pair *pairlab.Pair) *computer {
	t.Helper()
	c := &computer{t: t, ctx: ctx, program: filepath.Join(buildDir, "duet"), dir: t.TempDir()}
	if err := buildCLI(); err != nil {
		t.Fatal(err)
	}
	port, err := pair.Lab.Net.NewPort("computer")
	if err != nil {
		t.Fatal(err)
	}
	c.env = []string{computerPort + "=" + port.Path(), "HOME=" + c.dir}
	return c
}

// command returns a program that is to run on the computer.
func (c *computer) command(args []string, env ...string) *exec.Cmd {
	cmd := exec.CommandContext(c.ctx, "/proc/self/exe", args...)
	cmd.Dir, cmd.Env = c.dir, slices.Concat(c.env, env)
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:  unix.CLONE_NEWUSER | unix.CLONE_NEWNET,
		UidMappings: []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}},
	}
	return cmd
}

// run runs a command line, and returns its exit status, standard output and standard error.
func (c *computer) run(line string, env ...string) (status int, stdout, stderr string) {
	line, in, _ := strings.Cut(line, " <<< ")
	cmd := c.command(append([]string{c.program}, strings.Fields(line)...), env...)
	var out, notes bytes.Buffer
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(in), &out, &notes
	if err := cmd.Run(); cmd.ProcessState == nil {
		fmt.Fprintln(&notes, err)
	}
	return cmd.ProcessState.ExitCode(), out.String(), notes.String()
}

// duet runs a command line, and expects an exit status. It returns standard output.
func (c *computer) duet(status int, line string, env ...string) string {
	c.t.Helper()
	begun := time.Now()
	got, out, notes := c.run(line, env...)
	line, _, _ = strings.Cut(line, " <<< ")
	c.t.Logf("duet %s (%v)\n%.300s%s", line, time.Since(begun).Round(time.Millisecond), out, notes)
	if got != status {
		c.t.Fatalf("duet %s: exit status %d, want %d: %.300q", line, got, status, notes)
	}
	return out
}

// startOwned starts a protected pair, and logs in with a password that only host a has.
func startOwned(t *testing.T) (context.Context, *pairlab.Pair, *computer) {
	t.Helper()
	ctx, pair := startPair(t, pairlab.Config{})
	c := newComputer(ctx, t, pair)
	c.logIn(pair)
	return ctx, pair, c
}

func (c *computer) logIn(pair *pairlab.Pair) {
	t := c.t
	t.Helper()
	h, err := pair.API("b").Host(c.ctx)
	if err != nil {
		t.Fatal(err)
	}
	password := filepath.Join(filepath.Dir(pair.Host("a").ProgramsLog()), "perm", "gokr-pw.txt")
	if err := os.WriteFile(password, []byte("only-on-a\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	out := c.duet(0, "login "+pair.Host("a").IP()+" --fingerprint "+h.PeerFingerprint+" <<< only-on-a\n")
	if !strings.Contains(out, "host a and host b") {
		t.Fatal("the login hasn't learned host b")
	}
}

// TestCLIWithoutHost logs in by host a's password, loses host a, and goes on with the same
// commands.
func TestCLIWithoutHost(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	for name, lose := range map[string]func(context.Context, *pairlab.Pair) error{
		"killed": func(_ context.Context, pair *pairlab.Pair) error { return pair.Kill("a") },
		"frozen": func(ctx context.Context, pair *pairlab.Pair) error { return pair.Host("a").Freeze(ctx) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, pair, c := startOwned(t)
			vm := pair.GuestName()
			if err := lose(ctx, pair); err != nil {
				t.Fatal(err)
			}
			script := []string{"DUET_HOST=" + pair.Host("a").IP(), "DUET_PEER=" + pair.Host("b").IP(), "DUET_TOKEN=" + pair.Token()}
			for _, env := range [][]string{script, nil} {
				if out := c.duet(0, "vm list", env...); !strings.Contains(out, vm) {
					t.Errorf("no %s in the list", vm)
				}
			}
			if err := pair.Wait(ctx, 50*time.Millisecond, "the VM on host b", func(ctx context.Context) (bool, string) {
				v, err := pair.VM(ctx, "b")
				return v.Live, pairlab.Describe(v, err)
			}); err != nil {
				t.Fatal(err)
			}
			for _, env := range [][]string{script, nil} {
				var s api.Status
				if err := json.Unmarshal([]byte(c.duet(1, "status --json", env...)), &s); err != nil || s.Host.Name != "b" || s.VMs[0].RunsOn != "b" {
					t.Errorf("%v: %+v", err, s)
				}
				c.duet(0, "events "+vm, env...)
				c.duet(1, "host drain a --timeout 2s", env...)
			}
			c.duet(1, "host drain --timeout 2s", script...)
			c.duet(2, "host drain")
			if h, err := pair.API("b").Host(ctx); err != nil || h.Drained {
				t.Errorf("%v; host b is drained in a's place: %t", err, h.Drained)
			}
			c.duet(0, "user add anna viewer")
			c.duet(0, "vm stop "+vm)
			c.duet(0, "logout")
		})
	}
}

// TestCLIOnPair moves a VM from either host, and makes one without JSON.
func TestCLIOnPair(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	ctx, pair, c := startOwned(t)
	vm := pair.GuestName()
	for _, step := range []struct{ verb, to string }{{"switchover", "b"}, {"switchover", "a"}, {"test-failover", "b"}, {"test-failover", "a"}} {
		c.duet(0, "--host a vm "+step.verb+" "+vm)
		if err := pair.Wait(ctx, 50*time.Millisecond, "a protected VM on host "+step.to, func(ctx context.Context) (bool, string) {
			s, err := pair.API("a").Status(ctx)
			return err == nil && s.VMs[0].Is == api.IsProtected && s.VMs[0].RunsOn == step.to, fmt.Sprint(s.Sentence, err)
		}); err != nil {
			t.Fatal(err)
		}
	}

	iso := make([]byte, 1<<20)
	copy(iso[16*2048:], "\x01CD001\x01")
	if err := os.WriteFile(filepath.Join(c.dir, "debian.iso"), iso, 0o600); err != nil {
		t.Fatal(err)
	}
	c.duet(0, "vm create db --memory 128M --disk 2M --cd debian.iso")
	c.duet(0, "vm rename db orders")
	v, err := pair.API("a").VM(ctx, "orders")
	if err != nil || v.MemoryMiB != 128 || v.Boot != "firmware" || v.CD == "" || (*v.Disks)[0].SizeBytes != 2<<20 {
		t.Errorf("%v: %+v", err, v)
	}
	if out := c.duet(0, "disk export orders cd -"); out != string(iso) {
		t.Error("the CD isn't the file")
	}
	c.duet(0, "vm delete orders")
	c.duet(0, "host drain b")
	if h, err := pair.API("b").Host(ctx); err != nil || !h.Drained {
		t.Errorf("%v; host b is drained: %t", err, h.Drained)
	}
}

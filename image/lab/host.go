package lab

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
	"time"

	"github.com/duet-ft/duet/image/disk"
	"github.com/duet-ft/duet/image/internal/native"
	"github.com/duet-ft/duet/image/lab/drive"
	"github.com/duet-ft/duet/image/lab/ether"
	"github.com/duet-ft/duet/image/lab/qemu"
	"github.com/duet-ft/duet/image/lab/transcript"
	"github.com/duet-ft/duet/image/progress"
)

const (
	// defaultMemoryMiB is enough for gokrazy and hvd without a guest.
	defaultMemoryMiB = 512
	// maxPage is how much of a page Get reads, in bytes.
	maxPage = 4 << 20
	// askAgain is the pause between two tries to reach a host that is booting.
	askAgain = 200 * time.Millisecond
)

// kernelPanic is what a kernel prints that will not go on.
var kernelPanic = regexp.MustCompile(`Kernel panic - not syncing: .*`)

// HostConfig describes a host.
type HostConfig struct {
	// Name names it in messages and directories.
	Name string
	// Number is its station number on the management network: address IP(Number).
	Number int
	// MemoryMiB is its memory; 0 means 512.
	MemoryMiB int
	// Processors is how many it has; 0 means 1.
	Processors int
	// Core is the processor that it is pinned to, counted from the lab's; give the hosts of a pair different ones.
	Core int
	// UEFI boots it by firmware and boot loader from its disk, as a real server; otherwise QEMU loads the kernel.
	UEFI bool
	// Bochs names a processor of package bochs, which then runs the host in the place of QEMU. Such a host has one NIC and no Machine, can
	// only be booted and killed, and forgets then what it has written to its disk.
	Bochs string
	// Native is the program of image/internal/native, which then is the host, without an emulator or
	// a disk. Of the other fields, only Name, Number, Direct, Storage, Drives, Perm, KVM and Fast
	// count; with Processors 1 it is pinned to Core, and else it may use all.
	Native string
	// KVM uses this computer's /dev/kvm: QEMU runs the host on it, and a native host its guests.
	KVM bool
	// Fast has a native host bypass the switches.
	Fast *native.Fast
	// Direct is its end of a cable; nil means that it has one NIC only.
	Direct *ether.Port
	// Storage are where its further NICs are plugged in: eth2, eth3 and so on, if it has a direct cable.
	Storage []*ether.Port
	// Drives are its data disks, from [Lab.NewDrives]. They lose their power with it.
	Drives []*drive.Drive
	// Bays is how they are connected.
	Bays Bays
	// Perm are the files on /perm, by path, such as "duet/host.json".
	Perm map[string][]byte
	// Flashed makes its disk that many bytes large, with the image on it as `dd` leaves it: /perm is empty, so Perm is
	// not used, and what programs print goes nowhere but to the page. 0 means a disk with a /perm.
	Flashed int64
	// Disk is the file of a disk image that was made elsewhere, by go run ./image build, to be copied: Perm is not used.
	Disk string
	// Empty makes its disk that many bytes large, with nothing on it: see [Host.Netboot].
	Empty int64
	// Bus is what its disk is on: virtio, usb, nvme or sata; empty means virtio.
	Bus string
	// Image is on its disk; nil means the lab's. QEMU loads the lab's kernel all the same.
	Image *disk.Image
	// Cmdline is added to the kernel's command line; by firmware, to that of the release that is there at first.
	Cmdline string
	// Extra are further arguments for QEMU. Ahead are those whose devices come before the disk and the NICs on the bus.
	Extra, Ahead []string
}

// Host is an emulated server with the image. It can be killed and booted again; its disk stays.
type Host struct {
	// Port is its NIC on the management network, which can cut and delay.
	Port *ether.Port

	lab    *Lab
	cfg    HostConfig
	dir    string
	disk   string
	syslog *syslog

	mu       sync.Mutex
	emulator emulator // nil before the first Boot
	netboot  string
	nodes    int // how many block nodes QEMU has been given
}

// emulator is what QEMU's, Bochs' and native machines have in common.
type emulator interface {
	Watch() progress.Sample
	Console() *transcript.Log
	Done() <-chan struct{}
	Err() error
	Kill() error
}

// Refit replaces HostConfig.Extra from the next Boot on.
func (h *Host) Refit(extra []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.cfg.Extra = extra
}

// Insert replaces HostConfig.Ahead from the next Boot on: a card more or less in front of the others.
func (h *Host) Insert(ahead []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.cfg.Ahead = ahead
}

// Ways for a host's firmware to boot from a network; see [Host.Netboot].
const (
	PXE    = "PXE"  // over the direct cable
	HTTP   = "HTTP" // the same
	PXELAN = "PXE over the management network"
)

// Netboot has the firmware of a host with UEFI look on a network first from the next Boot on, or by "" on its disk again.
func (h *Host) Netboot(by string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.netboot = by
}

// noPXE has OVMF boot from a network by HTTP alone (edk2, OvmfPkg/RUNTIME_CONFIG.md).
var noPXE = []string{
	"-fw_cfg", "name=opt/org.tianocore/IPv4PXESupport,string=no", "-fw_cfg", "name=opt/org.tianocore/IPv6PXESupport,string=no",
}

// fastTLS makes Go's TLS choose ChaCha20. QEMU emulates the instructions of AES-GCM so slowly that
// they take a third of a host's CPU during a state transfer.
var fastTLS = []string{"-global", "x86_64-cpu.pclmulqdq=off"}

// Boot switches the host on.
func (h *Host) Boot() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if off(h.emulator) == nil {
		return fmt.Errorf("host %s is on already", h.cfg.Name)
	}
	if err := cutPower(h.cfg.Drives); err != nil { // it may have switched itself off
		return err
	}
	if h.cfg.Bochs != "" {
		return h.bootInBochs()
	}
	if h.cfg.Native != "" {
		return h.bootNative()
	}
	cfg := qemu.Config{
		Name: "host " + h.cfg.Name, Dir: h.dir, MemoryMiB: h.cfg.MemoryMiB, Processors: h.cfg.Processors, Core: h.lab.Core + h.cfg.Core, Disk: h.disk, Bus: h.cfg.Bus,
		NICs:  []qemu.NIC{{MAC: MAC(h.cfg.Number), Socket: h.Port.Path(), Boot: h.netboot == PXELAN}},
		Extra: slices.Concat(h.cfg.Extra, h.driveArguments()), KVM: h.cfg.KVM, Ahead: h.cfg.Ahead, Report: h.lab.Report, Progress: h.progress, Sockets: h.lab.sockets,
	}
	if !cfg.KVM {
		cfg.Extra = slices.Concat(fastTLS, cfg.Extra)
	}
	if !h.cfg.UEFI {
		cfg.Kernel, cfg.Cmdline = h.lab.kernel, h.lab.Image.Cmdline+" "+h.cfg.Cmdline
	}
	if h.cfg.Direct != nil {
		cfg.NICs = append(cfg.NICs, qemu.NIC{MAC: directMAC(h.cfg.Number), Socket: h.cfg.Direct.Path(), Boot: h.netboot == PXE || h.netboot == HTTP})
	}
	for i, p := range h.cfg.Storage {
		cfg.NICs = append(cfg.NICs, qemu.NIC{MAC: storageMAC(i, h.cfg.Number), Socket: p.Path()})
	}
	if h.netboot == HTTP {
		cfg.Extra = slices.Concat(cfg.Extra, noPXE)
	}
	m, err := qemu.Start(cfg)
	if err != nil {
		return fmt.Errorf("host %s: %w", h.cfg.Name, err)
	}
	h.emulator = m
	return nil
}

func directMAC(n int) string { return fmt.Sprintf("52:54:00:d1:e7:%02x", n) }

func storageMAC(nic, n int) string { return fmt.Sprintf("52:54:00:d3:%02x:%02x", nic, n) }

func (h *Host) progress() uint64 {
	ports := []*ether.Port{h.Port}
	if h.cfg.Direct != nil {
		ports = append(ports, h.cfg.Direct)
	}
	var n uint64
	for _, p := range ports {
		n += p.Counters(ether.FromMachine).Frames
	}
	return n
}

// chatter is how much traffic is no progress, in bytes a second: heartbeats, the log of an idle guest, and the looks of tests.
const chatter = 50_000

// diskChatter is the same for a data disk: heartbeats, and the daemon's looks at the volume.
const diskChatter = 5_000_000

// carried is how much a port has carried, both ways, in bytes.
func carried(p *ether.Port) uint64 {
	return p.Counters(ether.FromMachine).Bytes + p.Counters(ether.ToMachine).Bytes
}

// Watch tells what shows that the host gets on.
func (h *Host) Watch() progress.Sample {
	m := h.lastBooted()
	if m == nil {
		return progress.Sample{}
	}
	s, name := m.Watch(), "host "+h.cfg.Name
	s.Counts[name+"'s programs"] = progress.Count{N: uint64(h.Log().Now())} // print a line
	s.Counts[name+"'s network"] = progress.Count{N: carried(h.Port), Idle: chatter}
	for n, d := range h.Drives() {
		done := d.Counts()
		s.Counts[name+"'s disk "+driveName(n)] = progress.Count{N: uint64(done.ReadBytes + done.WrittenBytes), Idle: diskChatter}
	}
	if h.cfg.Direct != nil {
		s.Counts[name+"'s direct link"] = progress.Count{N: carried(h.cfg.Direct), Idle: chatter}
	}
	return s
}

// Machine is the host's QEMU; nil before the first Boot.
func (h *Host) Machine() *qemu.Machine {
	m, _ := h.lastBooted().(*qemu.Machine)
	return m
}

func (h *Host) lastBooted() emulator {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.emulator
}

// Off says why the host doesn't run, and is nil if it does.
func (h *Host) Off() error { return off(h.lastBooted()) }

func off(m emulator) error {
	if m == nil {
		return errors.New("it was never booted")
	}
	select {
	case <-m.Done():
		return fmt.Errorf("its emulator has ended: %v", m.Err())
	default:
		return nil
	}
}

// Console is what the host has printed on its console since it was booted, which it must have been.
func (h *Host) Console() *transcript.Log { return h.lastBooted().Console() }

// ConsoleTail is the last that the host has printed since it was booted.
func (h *Host) ConsoleTail() string {
	if m := h.lastBooted(); m != nil {
		return m.Console().Tail()
	}
	return ""
}

// Name is the host's name.
func (h *Host) Name() string { return h.cfg.Name }

// IP is the host's address on the management network.
func (h *Host) IP() string { return IP(h.cfg.Number) }

// ConsoleLog is the file with all that the host printed.
func (h *Host) ConsoleLog() string { return filepath.Join(h.dir, "console.log") }

// Disk is the file with the host's disk.
func (h *Host) Disk() string { return h.disk }

// Log is what the host's programs (netcfg, hvd, ...) have printed, all boots together, each line as "program: line".
func (h *Host) Log() *transcript.Log { return h.syslog.log }

// ProgramsLog is the file with the same lines.
func (h *Host) ProgramsLog() string { return filepath.Join(h.dir, "programs.log") }

// WaitLog returns the first line at or after from that a program printed and re matches. It fails when ctx ends, or the host gets on
// no more.
func (h *Host) WaitLog(ctx context.Context, re *regexp.Regexp, from transcript.Mark) (string, error) {
	ctx, cancel := progress.Context(ctx, h.Watch)
	defer cancel()
	line, err := h.syslog.log.Wait(ctx, re, from)
	if err != nil {
		return "", fmt.Errorf("programs of host %s: %w", h.cfg.Name, err)
	}
	return line, nil
}

// Kill ends the host by SIGKILL to its emulator, as a power failure would. A host that is off stays so.
func (h *Host) Kill() error {
	if m := h.lastBooted(); m != nil {
		return errors.Join(m.Kill(), cutPower(h.Drives()))
	}
	return nil
}

// Dial connects to a TCP port of the host.
func (h *Host) Dial(ctx context.Context, port int) (net.Conn, error) {
	return h.lab.Net.Dial(ctx, net.JoinHostPort(h.IP(), fmt.Sprint(port)))
}

// Client is an HTTP client that reaches the management network, whatever host a URL names by address.
func (h *Host) Client() *http.Client {
	return &http.Client{Transport: &http.Transport{
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			return h.lab.Net.Dial(ctx, address)
		},
		TLSClientConfig:   &tls.Config{InsecureSkipVerify: true}, // port 80 leads to TLS, with the host's own certificate
		DisableKeepAlives: true,
	}}
}

// Get reads a page of the host's gokrazy web server with the lab's password.
func (h *Host) Get(ctx context.Context, path string) (status int, body []byte, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+h.IP()+path, nil)
	if err != nil {
		return 0, nil, err
	}
	req.SetBasicAuth("gokrazy", h.lab.Password)
	resp, err := h.Client().Do(req)
	if err != nil {
		return 0, nil, err
	}
	defer resp.Body.Close()
	body, err = io.ReadAll(io.LimitReader(resp.Body, maxPage))
	return resp.StatusCode, body, err
}

// tryPage asks for the page once. A host that boots may never answer the first call; one that does may take long for TLS.
func (h *Host) tryPage(ctx context.Context) (status int, body []byte, err error) {
	short, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	conn, err := h.Dial(short, 80)
	if err != nil {
		return 0, nil, err
	}
	conn.Close()
	long, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	return h.Get(long, "/")
}

// WaitPage waits until the host's web page answers, and returns it.
func (h *Host) WaitPage(ctx context.Context) ([]byte, error) {
	m := h.Machine()
	if m == nil {
		return nil, fmt.Errorf("host %s is off", h.cfg.Name)
	}
	for {
		status, body, err := h.tryPage(ctx)
		if err == nil && status == http.StatusOK {
			return body, nil
		}
		if err == nil {
			err = fmt.Errorf("HTTP status %d", status)
		}
		select {
		case <-time.After(askAgain):
			if line := m.Console().Find(kernelPanic); line != "" {
				return nil, fmt.Errorf("host %s: %s (see %s)", h.cfg.Name, line, h.ConsoleLog())
			}
		case <-m.Done():
			return nil, fmt.Errorf("host %s ended: %w; its last lines:\n%s", h.cfg.Name,
				errors.Join(m.Err(), err), m.Console().Tail())
		case <-ctx.Done():
			return nil, fmt.Errorf("the page of host %s: %w; its last lines:\n%s", h.cfg.Name,
				errors.Join(context.Cause(ctx), err), m.Console().Tail())
		}
	}
}

// Package pairlab makes a fault-tolerant pair out of nothing: two hosts that booted the built image in QEMU, cabled to
// each other, an iSCSI target with a volume for both, and a guest with Redis on it.
//
// # Place
//
// The demo, the matrix and the nested tests of the pair use it. With Config.Native the hosts are
// processes of this computer and the guest is a model, behind the same methods (native.go).
//
//	a  station 11, core 0     --+                                  +-- TargetIP: a target on 127.0.0.1, with CHAP (see Targets)
//	b  station 12, core 1     --+-- management network (image/lab) +   or a proxy before it, one for each host
//	                            |                                  +-- gateway: this process
//	guest, station 50, on either
//	a === direct cable === b
//
// With the target Mirror the volume is on a data disk in each host instead (mirror.go).
//
// # Life
//
//	Start       volume, target, hosts that have booted and found the volume   (no guest yet)
//	StartAlone  the VM runs on one of them and Redis answers; it gets a secondary (StartGuest: it has one from its boot on)
//	Kill, Restart, WaitProtected, ...
//	Shutdown    the guest switches itself off
//	Fsck        the hosts and the target are gone; the guest's file system is checked
//	Close       everything is gone, but for the files in Dir
//
// All that waits, waits for a condition for as long as the hosts get on (package image/progress), and says what it waited for when it fails.
package pairlab

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/disk"
	"github.com/duet-ft/duet/image/internal/modelguest"
	"github.com/duet-ft/duet/image/lab"
	"github.com/duet-ft/duet/image/lab/drive"
	"github.com/duet-ft/duet/image/lab/ether"
	"github.com/duet-ft/duet/image/target/proxy"
)

const (
	// Guest is the VM's name.
	Guest = "guest"
	// GuestNumber is the guest's station number: its MAC address is lab.MAC(GuestNumber).
	GuestNumber = 50
	// TwinGuest and TwinNumber are the same of the second guest.
	TwinGuest, TwinNumber = "twin", 51
	// RedisPort is where the guest's Redis listens.
	RedisPort = 6379
	// GuestMemoryMiB is the memory of every emulated guest but the minimal one.
	GuestMemoryMiB = 384
	// defaultMemoryMiB is a host's memory.
	defaultMemoryMiB = 1024
)

// Names are the hosts' names, in the order of their station numbers.
var Names = [2]string{"a", "b"}

// numbers are the hosts' station numbers.
var numbers = map[string]int{"a": 11, "b": 12}

// station is a guest: its VM's name, and its station number.
type station struct {
	name   string
	number int
}

// guestAt is a pair's nth guest.
func guestAt(n int) station {
	if n < 2 {
		return station{[]string{Guest, TwinGuest}[n], GuestNumber + n}
	}
	return station{fmt.Sprint(Guest, n+1), GuestNumber + n}
}

// Config says how to make a pair.
type Config struct {
	// Dir gets all its files; it is made if it is missing. Its path must not have blanks (istgt).
	Dir string
	// Debian makes the guest a whole Debian. The minimal guest, with the same kernel and Redis, boots
	// several times faster, and is enough where the hosts are under test.
	Debian bool
	// Images are what Build returned; nil: Start builds them.
	Images *Images
	// MemoryMiB is each host's memory; 0 means 1024.
	MemoryMiB int
	// FreeMiB is room on the volume for further disks. It takes no space until it is written.
	FreeMiB int
	// Processors is how many each host has; 0 means 1.
	Processors int
	// CPUs is how many each guest has, protected by checkpoints; 0 means one, in lockstep.
	CPUs int
	// CompareMemory has native hosts compare all of a guest's memory after each checkpoint.
	CompareMemory bool
	// Output is the VM's level of the output rule; empty means verified.
	Output string
	// Cmdline is added to the command line of the hosts' kernels, Extra to QEMU's.
	Cmdline string
	Extra   []string
	// HostExtra are arguments for the QEMU of one host, by its name, behind Extra.
	HostExtra map[string][]string
	// HostImage is on the disk of one host, by its name, in place of the present sources'.
	HostImage map[string]*disk.Image
	// Bochs names a processor of package bochs, which then runs the hosts. They have no cable then, and reach each other over the network.
	Bochs string
	// UEFI has the hosts boot by firmware from their disks, so that they take updates.
	UEFI bool
	// Define changes the guest's definition before it is stored; nil: nothing does.
	Define func(*volume.Definition)
	// Shell is a program that a host starts when somebody types at its console; nil: it has none.
	Shell []byte
	// Twin makes a second VM, whose disk is a copy of the first one's: see Pair.Twin.
	Twin bool
	// Guests is how many such VMs there are, if that is more: see Pair.Guests.
	Guests int
	// Native is the program of native hosts, from native.Build. They run the model guest.
	Native string
	// HostNative is the program of one host, by its name, in place of Native.
	HostNative map[string]string
	// KVM uses this computer's /dev/kvm. QEMU runs the hosts on it, by nested virtualization.
	// Native hosts run the guest of Images on it, in place of the model.
	KVM bool
	// Fast has the cable, volume and API of native hosts bypass the switches: see native.Fast.
	// It excludes StorageNetwork and Proxied, and a host that was killed stays off.
	Fast bool
	// DirectAPI has only the API bypass the switches, so that a host without cables answers, too.
	DirectAPI bool
	// Profile gives model guests their CPUs and disks, and clients that back off. It may be nil.
	Profile *modelguest.Profile
	// HostConfig changes a host's host.json before it is stored; nil: nothing does.
	HostConfig func(*hostcfg.Config)
	// Target is the kind of target that the volume is on, one of Targets; empty means the first one.
	Target string
	// NoWitness leaves a Mirror without one.
	NoWitness bool
	// BlankDisksMiB gives each host blank data disks of these sizes: see Pair.Disks.
	BlankDisksMiB []int
	// Bays is how the data disks of emulated hosts are connected.
	Bays lab.Bays
	// NoVolume leaves the volume out of the hosts' settings, as before a pair's setup.
	NoVolume bool
	// StorageNetwork has the hosts reach the volume by a third NIC, not by the clients' network.
	StorageNetwork bool
	// Proxied puts a proxy between each host and the volume, which can lose it to one host: see Proxy.
	Proxied bool
	// Log gets a line for each step that takes long; nil means none.
	Log func(line string)
	// Booting is called when Start boots the hosts; stages says how far they are. It may be nil.
	Booting func(stages func() string)
}

func (c Config) guests() int {
	if c.Twin {
		return max(2, c.Guests)
	}
	return max(1, c.Guests)
}

// Pair is a pair of hosts.
type Pair struct {
	// Lab has the hosts and the networks.
	Lab *lab.Lab
	// Cable is the direct link.
	Cable *lab.Cable
	// Target serves the volume, or the witness of a Mirror.
	Target Target
	// Witness serves a tiny LUN, if the hosts have data disks: see WitnessLUN.
	Witness Target

	cfg     Config
	guest   station
	keys    keys
	volume  string // the file
	hosts   map[string]*lab.Host
	proxies map[string]*proxy.Proxy
	drives  map[string][]*drive.Drive
	clients *clients
	closed  func() error // closes it, once

	volumeBytes  int64
	mirrorID     string
	storagePorts map[string][]*ether.Port // by host
}

// clients are connections to the hosts' interfaces, by host.
type clients struct {
	mu     sync.Mutex
	byHost map[string]*api.Client
	conns  map[string][]net.Conn // since the host's boot
}

// newPair is a pair of which there is nothing yet.
func newPair(cfg Config) *Pair {
	p := &Pair{
		cfg: cfg, guest: guestAt(0), hosts: map[string]*lab.Host{}, proxies: map[string]*proxy.Proxy{},
		drives:  map[string][]*drive.Drive{},
		clients: &clients{byHost: map[string]*api.Client{}, conns: map[string][]net.Conn{}},
	}
	p.closed = sync.OnceValue(p.close)
	return p
}

// Twin is the same pair as its second guest sees it: what Pair's methods say of the guest, is said of that one. There must be one,
// by Config.Twin.
func (p *Pair) Twin() *Pair { return p.Guests()[1] }

// Guests are the same pair as each of its guests sees it; see Twin.
func (p *Pair) Guests() (all []*Pair) {
	for n := range p.cfg.guests() {
		view := *p
		view.guest = guestAt(n)
		all = append(all, &view)
	}
	return all
}

// CPUs is Config.CPUs.
func (p *Pair) CPUs() int { return p.cfg.CPUs }

// GuestName is the name of the guest's VM.
func (p *Pair) GuestName() string { return p.guest.name }

// GuestIP is the guest's address on the management network.
func (p *Pair) GuestIP() string { return lab.IP(p.guest.number) }

// Start makes a pair of hosts that are up and see the volume, on which the guest is defined but doesn't run.
func Start(ctx context.Context, cfg Config) (*Pair, error) {
	if err := CheckTarget(cfg.Target); err != nil {
		return nil, err
	}
	if cfg.Log == nil {
		cfg.Log = func(string) {}
	}
	if cfg.Profile != nil {
		cfg.CPUs = cfg.Profile.CPUs
	}
	if cfg.MemoryMiB == 0 {
		cfg.MemoryMiB = defaultMemoryMiB
	}
	var err error
	if cfg.Dir, err = filepath.Abs(cfg.Dir); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(cfg.Dir, 0o755); err != nil {
		return nil, err
	}
	p := newPair(cfg)
	if err := p.start(ctx); err != nil {
		return nil, errors.Join(err, p.Close())
	}
	return p, nil
}

func (p *Pair) start(ctx context.Context) error {
	images, err := p.images(ctx)
	if err != nil {
		return err
	}
	p.cfg.Images = images
	begin := time.Now()
	p.volume = filepath.Join(p.cfg.Dir, "volume.img")
	if p.volumeBytes, err = makeVolume(ctx, p.volume, images.Guest, p.cfg); err != nil {
		return fmt.Errorf("volume: %w", err)
	}
	p.keys = makeKeys()
	if err := p.startWitness(ctx); err != nil {
		return err
	}
	if p.Target, err = p.startTarget(ctx, images.Guest); err != nil {
		return err
	}
	p.log(begin, "volume made with the guest's disk on it; %s serves it on %s", cmp.Or(p.cfg.Target, Istgt), p.Target.Portal())

	if p.cfg.Proxied {
		for _, name := range Names {
			if p.proxies[name], err = proxy.New(p.Target.Portal()); err != nil {
				return err
			}
		}
	}

	begin = time.Now()
	if p.Lab, err = lab.New(p.cfg.Dir, images.Host); err != nil {
		return err
	}
	p.Lab.Report = p.cfg.Log
	if p.Cable, err = p.Lab.NewCable("direct"); err != nil {
		return err
	}
	if err := p.cableStorage(); err != nil {
		return err
	}
	if err := p.newHosts(ctx); err != nil {
		return err
	}
	if p.cfg.Booting != nil {
		p.cfg.Booting(func() string { return "a: " + p.BootStage("a") + "; b: " + p.BootStage("b") })
	}
	for _, name := range Names { // they boot at the same time
		if err := p.hosts[name].Boot(); err != nil {
			return err
		}
	}
	if p.cfg.Fast {
		p.connectFast()
	}
	for _, name := range Names {
		if err := p.WaitHost(ctx, name); err != nil {
			return err
		}
	}
	p.log(begin, "hosts a and b booted the image; both see the volume and each other's key")
	return nil
}

func (p *Pair) log(begin time.Time, format string, args ...any) {
	p.cfg.Log(fmt.Sprintf(format, args...) + fmt.Sprintf(" (%.1f s)", time.Since(begin).Seconds()))
}

// Close kills the hosts and the target. The files in Dir stay. Only the first call does something.
func (p *Pair) Close() error { return p.closed() }

func (p *Pair) close() (err error) {
	if p.Lab != nil {
		err = p.Lab.Close()
	}
	for _, x := range p.proxies {
		err = errors.Join(err, x.Close())
	}
	if p.Target != nil {
		p.Target.Stop()
	}
	if p.Witness != nil && p.Witness != p.Target {
		p.Witness.Stop()
	}
	p.clients.mu.Lock()
	defer p.clients.mu.Unlock()
	for _, c := range p.clients.byHost {
		c.Close()
	}
	return err
}

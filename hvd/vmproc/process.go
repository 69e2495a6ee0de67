// Package vmproc is the process of one VM on one host: a copy of the VM, which
// is standby, secondary or live as the pair protocol decides.
//
// # Place
//
// hvd/daemon starts a warden for each VM definition (hvd vm NAME, hvd/warden), and that starts this process in a jail. hvd/driver carries out what the
// protocol decides; this package gives it the real things around it: the engine
// (hvd/vm) that drives the machine, the link to the peer, the volume and the network.
// The process opens no file and no socket: it asks the warden. Nobody imports it but hvd's main.
//
// # Threads
//
// One goroutine, the loop, owns the driver. All others hand it functions (calls), and
// read what the copy is from Process.copy. What takes long runs on a goroutine of its own. What the
// loop has to wait for all the same doesn't silence the copy: heartbeats are the pulse's,
// which has a thread of its own.
//
//	API, link, volume, engine --> calls --> driver.Driver --+-> pulse: heartbeats
//	                                            |           +-> volume: arbiter, fence
//	                                            +-> copy    +-> guest: seed, gate, go live
//
// # One life
//
// A copy that was live and is halted ends the process: requests that it sent to
// the volume die with its session, and the next process starts from nothing.
// The daemon starts it.
package vmproc

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"net/netip"
	"os"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/confine"
	"github.com/duet-ft/duet/hvd/driver"
	"github.com/duet-ft/duet/hvd/internal/procs"
	"github.com/duet-ft/duet/hvd/internal/smp"
	"github.com/duet-ft/duet/hvd/internal/vmsock"
	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/locate"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/vcpu"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/hvd/warden"
)

// Options say what to run.
type Options struct {
	Warden  *warden.Client
	Locator string // how the guest is stopped between two exits: see chooseLocator

	// Tests that run without KVM set these two.
	CPU  machine.Host // nil: KVM
	CPUs smp.Host     // with CPU: the same for guests that take checkpoints
	// CompareMemory compares all memory of both hosts after each checkpoint, for tests.
	CompareMemory bool
	Jail          func(user int) error // nil: confine.Jail
}

// minProcs is the least number of Go processors: the guest's thread, the
// kicker, the protocol's loop and the link.
const minProcs = 4

// On a host that QEMU emulates on a shared core, the protocol is more patient. With
// four to eleven jobs on two cores, the thread that executes such a host waited for
// its turn for 0.25 to 0.5 s 34 times in five minutes, for 0.5 to 1 s 12 times, and
// once for 1.06 s; beside one job, once for more than 0.25 s.
//
// Its heartbeats are fewer, too: 20 a second took a quarter of such a host's time on a slow computer.
const (
	emulatedHeartbeat = time.Second / emulatedSuspect
	emulatedSuspect   = 6                                        // missed heartbeats until a peer is suspected
	emulatedTick      = emulatedHeartbeat/2 + 4*time.Millisecond // two are a heartbeat, also if the kernel's tick makes one early
	emulatedPatience  = 2500 * time.Millisecond
	emulatedPause     = 4 * time.Second // of a switchover: the secondary may lag by a second there, not by 100 ms
	emulatedSilence   = time.Second     // of the direct link alone, until the log changes its path
)

// EmulatedTimes returns these for the mirror, which must be as patient as the VMs. On a real host
// they are zero.
func EmulatedTimes() (heartbeat time.Duration, suspectAfter int, silence time.Duration) {
	if !vcpu.Emulated() {
		return 0, 0, 0
	}
	return emulatedHeartbeat, emulatedSuspect, emulatedSilence
}

const (
	// maxStall is how old the oldest of the log may be that the secondary hasn't
	// executed. A primary slows down long before; what is so late comes from a
	// secondary that is stuck, as one does that diverged into a loop without
	// exits or waits for log that it misread. Effects wait for it all the while.
	maxStall = 5 * time.Second
	// maxStallEmulated is that for an emulated host.
	maxStallEmulated = 30 * time.Second
)

// Process is one copy of a VM. The fields above calls are set before the loop runs, and never change after that.
type Process struct {
	warden      *warden.Client
	host        warden.Host
	program     *os.File // this one's
	def         volume.Definition
	own         wire.Traits
	leaves      []kvm.CPUID    // that this host supports
	by          locate.Locator // how this host finds points between two exits
	why         string         // why so, one line
	sys         *kvm.System    // nil with Options.CPU
	cpu         machine.Host
	cpus        smp.Host
	compare     bool   // Options.CompareMemory
	incarnation uint64 // this process' number in the protocol
	begun       time.Time
	life        context.Context // of the process, until leave
	end         context.CancelFunc
	storage

	calls     chan func(*driver.Driver) // for the loop
	copy      driver.Published          // what the copy is now
	peer      atomic.Pointer[peerLink]
	pulse     *pulse
	news      news
	signs     signs
	care      care
	queue     queue
	spare     spare
	router    router
	stations  stations
	links     links
	renewing  sync.Mutex // held for a look that the daemon has asked for
	streaming streamSlot // held while a backup reads the disks
	streamed  atomic.Pointer[streamed]
	measuring sync.Mutex // so that a flood of questions for the status takes one call of the warden at a time
	// volumeLost is what this copy told its peer last: that the volume doesn't answer it.
	volumeLost atomic.Bool
	// address is what the guest says that it has, or nil.
	address atomic.Pointer[netip.Addr]
	// allowIdle ends stayAwake's request, or is nil. It is the loop's.
	allowIdle context.CancelFunc
}

// Main runs the process until ctx ends or the copy's life does.
func Main(ctx context.Context, opt Options) error {
	setProcs(1)
	procs.CalmSysmon()
	paceCollector(0)
	debug.SetMemoryLimit(gcLimit)
	p := newProcess(ctx, opt.Warden)
	defer p.close()
	if err := p.open(ctx, opt); err != nil {
		return err
	}
	roles, err := p.openPair()
	if err != nil {
		return err
	}
	d := driver.New(p.around(roles))
	p.guardVolume()
	first, err := p.newPeerLink(p.host, d.NewLink())
	if err != nil {
		return err
	}
	p.peer.Store(first)
	first.run(p.life)
	defer p.leave()
	go p.pulse.run(p.life)
	api, err := p.serve(p.life)
	if err != nil {
		return err
	}
	defer api.Close()
	p.loop(p.life, d)
	close(p.queue.over)
	if d.Over() {
		p.session.Close() // and with it what the halted guest asked for
		ctx, cancel := context.WithTimeout(p.life, tapeEnd)
		defer cancel()
		_ = api.Shutdown(ctx) // recordings come to their end
	}
	return nil
}

func newProcess(ctx context.Context, w *warden.Client) *Process {
	p := &Process{warden: w, calls: make(chan func(*driver.Driver), 1024), begun: time.Now(), streaming: make(streamSlot, 1)}
	p.queue.bell, p.queue.over = make(chan struct{}, 1), make(chan struct{})
	p.life, p.end = context.WithCancel(ctx)
	p.pulse = &pulse{say: p.say, begun: p.begun, send: func(b []byte) error { return p.peer.Load().link.SendHeartbeat(b) }}
	if vcpu.Emulated() {
		p.pulse.Every = emulatedHeartbeat
	}
	p.router.begun, p.router.policy.Heartbeat = p.begun, max(driver.Heartbeat, p.pulse.Every)
	p.router.log = func(line string) { go p.say(line) }
	return p
}

// leave ends what runs beside the loop, and waits for the link to the peer that the host is paired with by then.
func (p *Process) leave() {
	p.end()
	<-p.peer.Load().done
}

// around is what the driver has around it.
func (p *Process) around(m driver.Machine) driver.Config {
	c := driver.Config{
		Machine: m, Level: p.level(), MaxStall: maxStall, Loop: p.call, Status: &p.copy,
		Now: p.now, Host: guests{p}, Volume: writer{p}, Counter: writer{p}, Network: network{p},
		Event: p.event, Trouble: p.trouble, Say: p.say,
	}
	if vcpu.Emulated() {
		c.MaxStall = maxStallEmulated
	}
	return c
}

// now is the protocol's clock.
func (p *Process) now() time.Duration { return time.Since(p.begun) }

// leased says that effects of the guest may leave at this moment.
func (p *Process) leased() bool { return p.copy.Leased(p.now) }

// open enters the jail, and connects to the volume.
func (p *Process) open(ctx context.Context, opt Options) error {
	hello, err := p.warden.Hello(ctx)
	if err != nil {
		return err
	}
	if err := p.lookAround(opt); err != nil {
		return err
	}
	if opt.Jail == nil {
		opt.Jail = func(user int) error { return confine.Jail(user, kvm.Requests()) }
	}
	if err := opt.Jail(hello.User); err != nil {
		return fmt.Errorf("can't jail the VM's process: %w", err)
	}
	p.host, p.def = hello.Host, hello.Share.Definition
	p.links.down.Store(uint32(p.def.LinksDown()))
	p.recall(hello.Record)
	return p.openVolume(ctx, hello)
}

// lookAround takes from the host what the jail hides: KVM, and what the processor can do.
func (p *Process) lookAround(opt Options) (err error) {
	if p.program, err = os.Open("/proc/self/exe"); err != nil {
		return err
	}
	vcpu.UnderOldTCG() // it reads sysfs, once
	if p.cpu, p.cpus, p.compare = opt.CPU, opt.CPUs, opt.CompareMemory; p.cpu == nil {
		if p.sys, err = kvm.Open(); err != nil {
			return err
		}
		p.cpu, p.cpus = machine.KVM{System: p.sys}, smp.KVM{System: p.sys}
	}
	if p.leaves, err = p.cpu.SupportedCPUID(); err != nil {
		return err
	}
	if p.own, err = hostTraits(p.cpu.Supported(), p.leaves); err != nil {
		return err
	}
	p.by, p.why, err = chooseLocator(p.sys, opt.Locator)
	p.by.Open = p.warden.OpenCounter
	return err
}

func (p *Process) close() {
	if g := p.guest(); g != nil {
		g.stop()
	}
	p.spare.take(0)
	if p.session != nil {
		p.session.Close()
	}
	if p.sys != nil {
		p.sys.Close()
	}
}

// hostID derives a host's number in the protocol from its key. It is odd: see pair.HostID.Keeper.
func hostID(key ed25519.PublicKey) pair.HostID {
	h := sha256.Sum256(key)
	return pair.HostID(binary.BigEndian.Uint64(h[:]) | 1)
}

// self is this host's number.
func (p *Process) self() pair.HostID { return hostID(p.host.Key) }

// openPair makes the protocol's machine.
func (p *Process) openPair() (*pair.Machine, error) {
	id, err := volume.ParseGUID(p.def.UUID)
	if err != nil {
		return nil, err
	}
	p.arbiter.VM, p.counter.VM = pair.UUID(id), pair.UUID(id)
	var seed [8]byte
	if _, err := rand.Read(seed[:]); err != nil {
		return nil, err
	}
	p.incarnation = binary.LittleEndian.Uint64(seed[:]) | 1
	with, err := p.peerOf(p.host)
	if err != nil {
		return nil, err
	}
	cfg := pair.Config{
		Self: p.self(), Peer: hostID(with.Key), VM: p.arbiter.VM, Level: p.level(), Heartbeat: driver.Heartbeat, Counter: true, Nobody: hostID(p.nobody().Key),
	}
	cfg.Queued = true
	cfg.Stall = cmp.Or(p.host.Stall, pair.DefaultStall)
	if vcpu.Emulated() {
		cfg.Heartbeat, cfg.SuspectAfter = emulatedHeartbeat, emulatedSuspect
		cfg.LinkPatience, cfg.PausePatience = emulatedPatience, emulatedPause
	}
	if cfg.Stall+2*cfg.Heartbeat > time.Duration(cfg.SuspectAfter)*cfg.Heartbeat { // else the carrier changes nothing
		p.signs.unplugged, p.signs.stall = p.warden.Unplugged, cfg.Stall
	}
	return pair.New(cfg, p.incarnation)
}

// level is what the VM's effects wait for.
func (p *Process) level() pair.Level {
	if p.def.Output == volume.OutputReceived {
		return pair.LevelReceived
	}
	return pair.LevelVerified
}

// tick is how often the protocol is told the time: well above twice a
// heartbeat.
const tick = 12 * time.Millisecond

// loop runs the driver until ctx or this copy's life ends.
func (p *Process) loop(ctx context.Context, d *driver.Driver) {
	ticker := time.NewTicker(tick)
	if vcpu.Emulated() {
		ticker.Reset(emulatedTick)
	}
	defer ticker.Stop()
	p.pulse.turn(time.Now())
	d.Tick()
	// Now that the daemon can tell this process, the files say no less than it would.
	host := p.outside()
	if host.Drained {
		d.Step(pair.Command{Verb: pair.Drain})
	}
	if host.Parked {
		d.Step(pair.Command{Verb: pair.Park})
	}
	if p.def.Unprotected {
		d.Step(pair.Command{Verb: pair.Unprotect})
	}
	for !d.Over() {
		p.pulse.turn(time.Now())
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
			p.tellSigns(d)
			p.router.tick()
			d.Tick()
			if p.spare.outdated(time.Now(), p.copy.Get().Block, d.Unprotected()) {
				go p.spare.take(0) // which takes a moment, of gigabytes
			}
		case f := <-p.calls:
			f(d)
		}
		p.keepPlace(d)
		p.stayAwake(p.copy.Get().Role)
	}
}

// outside is what changes on the host. Without a warden this process ends in a moment, so the zero value will do.
func (p *Process) outside() warden.Now {
	now, err := p.warden.Now()
	p.complain(err)
	return now
}

// call hands the loop a function; driver.Loop.
func (p *Process) call(f func(*driver.Driver)) { p.calls <- f }

// say prints a line for the daemon to pass on.
func (p *Process) say(line string) { fmt.Fprintln(os.Stderr, vmsock.TextLine(line)) }

func (p *Process) complain(err error) {
	if err != nil {
		p.say(err.Error())
	}
}

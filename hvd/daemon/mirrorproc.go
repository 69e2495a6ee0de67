package daemon

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"github.com/duet-ft/duet/ftlink/session"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/supervise"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/hostkey"
	"github.com/duet-ft/duet/hvd/internal/localdisk"
	"github.com/duet-ft/duet/hvd/internal/mirror"
	"github.com/duet-ft/duet/hvd/internal/sensors"
	"github.com/duet-ft/duet/hvd/internal/witness"
	"github.com/duet-ft/duet/hvd/nexus"
	"github.com/duet-ft/duet/hvd/vmproc"
)

// A host's disks, for programs that can't import hvd/internal.
type (
	Disks     = localdisk.Disks
	Disk      = localdisk.Disk
	DiskFiles = localdisk.Files
)

const (
	// MirrorDataOffset is where the volume begins on a mirror's disk.
	MirrorDataOffset = mirror.DataOffset
	// MirrorMiB is the memory that a host sets aside for the mirror's process.
	MirrorMiB = 256
	// mirrorGrace covers the handover with which that process ends.
	mirrorGrace = 15 * time.Second
	// rereadEvery is how often it reads host.json.
	rereadEvery = 500 * time.Millisecond
	// noPartner is the peer of an unpaired host. It sorts first, so that host never holds the vote.
	noPartner = "0"
)

// FormatMirrorPair makes a mirror of two disks that hold the same volume already, for the lab.
func FormatMirrorPair(a, b Disk, bytes int64, blockSize int) (id string, err error) {
	spec := mirror.Spec{Volume: mirror.NewID(), Bytes: bytes, BlockSize: blockSize}
	return spec.Volume.String(), mirror.FormatEqual(a, b, spec)
}

// MirrorOptions are those of the daemon's Options that have the same names.
type MirrorOptions struct {
	Config, Key, RunDir string
	Disks               Disks

	direct session.PathConfig // for tests, whose hosts have no NICs
}

// mirrorSetup are the settings whose change restarts the mirror, which ends the disks' pairing.
type mirrorSetup struct {
	id, name, direct string
	peer             hostcfg.Peer
	stall            time.Duration
}

func setupOf(c *hostcfg.Config, key ed25519.PrivateKey) mirrorSetup {
	return mirrorSetup{
		id: c.Mirror.ID, name: cmp.Or(c.Name, hostkey.Name(key.Public().(ed25519.PublicKey))),
		direct: cmp.Or(c.Direct, hostcfg.UsualDirect), peer: *cmp.Or(c.Peer, &hostcfg.Peer{}), stall: c.Stall(),
	}
}

// RunMirror is hvd mirror. It follows host.json, and returns when ctx ends or the mirror has to
// start again with other settings.
func RunMirror(ctx context.Context, o MirrorOptions) error {
	key, err := hostkey.Load(o.Key)
	if err != nil {
		return fmt.Errorf("this host has no key: %w", err)
	}
	host, err := hostcfg.Load(o.Config)
	if err != nil {
		return err
	}
	if host.Mirror == nil {
		return errors.New("host.json names no mirror")
	}
	setup := setupOf(host, key)
	cfg, err := o.configure(setup, key)
	if err != nil {
		return err
	}
	var voter atomic.Pointer[witness.Client]
	use := func(w *hostcfg.Witness) {
		var next *witness.Client
		if w != nil {
			next = witness.Open(*w, setup.name, cfg.Volume)
		}
		if old := voter.Swap(next); old != nil {
			old.Close()
		}
	}
	use(host.Mirror.Witness)
	cfg.Witness = func() mirror.Witness {
		if w := voter.Load(); w != nil {
			return w
		}
		return nil
	}
	ctx, end := context.WithCancel(ctx)
	defer end()
	go func() { // on its own, as a vote must not wait for a /perm that hangs
		for used := host.Mirror.Witness; supervise.Sleep(ctx, rereadEvery); {
			switch now, err := hostcfg.Load(o.Config); {
			case err != nil || now.Mirror == nil: // the daemon decides whether the mirror ends
			case setupOf(now, key) != setup:
				end()
			case !reflect.DeepEqual(now.Mirror.Witness, used):
				used = now.Mirror.Witness
				use(used)
			}
		}
	}()
	return mirror.Run(ctx, cfg)
}

func (o MirrorOptions) configure(s mirrorSetup, key ed25519.PrivateKey) (cfg mirror.Config, err error) {
	cfg = mirror.Config{
		Dir: nexus.MirrorDir(o.RunDir), Disks: o.Disks, Stall: s.stall,
		StateFile: filepath.Join(filepath.Dir(o.Config), "mirror.json"),
		Log:       func(line string) { fmt.Fprintln(os.Stderr, line) },
		Handicap: func() time.Duration {
			return handicap(o.RunDir, sensors.Host{Root: os.DirFS("/"), Bridge: hostcfg.Bridge})
		},
		Unplugged: func() bool {
			state, _ := os.ReadFile(filepath.Join("/sys/class/net", s.direct, "carrier")) // unknown is no sign
			return string(state) == "0\n"
		},
		Session: session.Config{
			Self:       session.Identity{Name: s.name, Key: key},
			Peer:       session.Peer{Name: noPartner, Key: hostkey.New().Public().(ed25519.PublicKey)},
			Direct:     cmp.Or(o.direct, session.PathConfig{Interface: s.direct}),
			Management: session.PathConfig{Interface: hostcfg.Bridge},
		},
	}
	if s.peer.Name != "" {
		cfg.Session.Peer = session.Peer{Name: s.peer.Name, Key: link.Key(&s.peer)}
	}
	if cfg.Disks == nil {
		cfg.Disks = localdisk.Host{}
	}
	cfg.Heartbeat, cfg.SuspectAfter, cfg.Session.Silence = vmproc.EmulatedTimes()
	cfg.Volume, err = mirror.ParseID(s.id)
	return cfg, err
}

// mirrorProcess keeps hvd mirror running. It outlives instances, so that a change of other
// settings doesn't end the disks' pairing.
type mirrorProcess struct {
	mu   sync.Mutex
	stop func() // nil: there is no process
}

// follow starts or stops the process, as the settings say. Damaged ones stop nothing.
func (p *mirrorProcess) follow(d *core) {
	p.mu.Lock()
	defer p.mu.Unlock()
	problem, _ := d.problems()
	switch wanted := d.config().Mirror != nil; {
	case wanted && p.stop == nil:
		p.stop = startMirror(d.opt, d.keyPath)
	case !wanted && problem == "" && p.stop != nil:
		p.stop()
		p.stop = nil
	}
}

// close ends the process, after the last instance has ended the VMs.
func (p *mirrorProcess) close() {
	if p.stop != nil {
		p.stop()
	}
}

func startMirror(o Options, key string) (stop func()) {
	spec := supervise.Spec{
		Path: self(), Args: []string{"mirror", "--config", o.Config, "--key", key, "--run", o.RunDir},
		Grace: mirrorGrace, MaxPause: time.Second,
		Line: func(line string) { o.Log("mirror: " + line) },
		Changed: func(c supervise.Change) {
			if !c.Running {
				o.Log("mirror: its process has ended: " + c.Reason)
			}
		},
	}
	if o.MirrorCommand != nil {
		spec.Path, spec.Args = o.MirrorCommand()
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { supervise.Run(ctx, spec) })
	return func() {
		cancel()
		running.Wait()
	}
}

package mirrorctl

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/duet-ft/duet/ftlink/session"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/supervise"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/hostkey"
	"github.com/duet-ft/duet/hvd/internal/localdisk"
	"github.com/duet-ft/duet/hvd/internal/mirror"
	"github.com/duet-ft/duet/hvd/internal/procs"
	"github.com/duet-ft/duet/hvd/internal/sensors"
	"github.com/duet-ft/duet/hvd/internal/witness"
	"github.com/duet-ft/duet/hvd/nexus"
	"github.com/duet-ft/duet/hvd/vmproc"
)

const (
	// rereadEvery is how often the mirror's process reads host.json.
	rereadEvery = 500 * time.Millisecond
	// noPartner stands in for an unpaired host's peer. It sorts before every name, so the unpaired
	// host never holds the vote.
	noPartner = "0"
)

// Options are what the mirror's process needs: the paths of host.json, the host's key and the run
// directory, and the host's disks.
type Options struct {
	Config, Key, RunDir string
	Disks               localdisk.Disks
	// Direct replaces the path over the direct cable, for tests whose hosts have no NICs.
	Direct session.PathConfig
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
func RunMirror(ctx context.Context, o Options) error {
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
	procs.CalmSysmon()
	defer procs.Adapt(runtime.GOMAXPROCS(0))()
	go func() { // A vote must not wait for a /perm that hangs.
		for used := host.Mirror.Witness; supervise.Sleep(ctx, rereadEvery); {
			switch now, err := hostcfg.Load(o.Config); {
			case err != nil || now.Mirror == nil: // The daemon decides whether the mirror ends.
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

func (o Options) configure(s mirrorSetup, key ed25519.PrivateKey) (cfg mirror.Config, err error) {
	cfg = mirror.Config{
		Dir: nexus.MirrorDir(o.RunDir), Disks: o.Disks, Stall: s.stall,
		StateFile: filepath.Join(filepath.Dir(o.Config), "mirror.json"),
		Log:       func(line string) { fmt.Fprintln(os.Stderr, line) },
		Handicap: func() time.Duration {
			return handicap(o.RunDir, sensors.Host{Root: os.DirFS("/"), Bridge: hostcfg.Bridge})
		},
		Unplugged: func() bool {
			state, _ := os.ReadFile(filepath.Join("/sys/class/net", s.direct, "carrier"))
			return string(state) == "0\n" // An unknown state doesn't count.
		},
		Session: session.Config{
			Self:       session.Identity{Name: s.name, Key: key},
			Peer:       session.Peer{Name: noPartner, Key: hostkey.New().Public().(ed25519.PublicKey)},
			Direct:     cmp.Or(o.Direct, session.PathConfig{Interface: s.direct}),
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

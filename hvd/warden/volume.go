package warden

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/nexus"
	"github.com/duet-ft/duet/hvd/volume"
)

// ErrNoVolume says that the warden couldn't log in to look at the volume.
var ErrNoVolume = errors.New("no login at the volume")

var errNoneNamed = errors.New("no volume: host.json names none")

// noLogin is an ErrNoVolume with the text of its cause.
type noLogin struct{ error }

func (e noLogin) Unwrap() []error { return []error{e.error, ErrNoVolume} }

// pduBuffer is how many bytes wait between the process and the gate at most, in each direction.
const pduBuffer = 512 << 10

// Open finds the VM's share of the volume, which is all that the process may use there as long as
// it lives, but for what its disks grow by. It comes before Serve.
func (w *Warden) Open(ctx context.Context) (err error) {
	host := w.cfg.Host
	if host.Volume == nil {
		return errNoneNamed
	}
	w.share, err = w.look(ctx, func(s *iscsi.Session) (err error) {
		if !w.now().Partner.Names {
			w.shared, err = nameless(ctx, s)
		}
		return err
	})
	if err != nil {
		return err
	}
	def := w.share.Definition
	w.def.Store(&def)
	w.granted = w.share
	if w.gate, err = iscsi.NewGate(w.login("", [6]byte{}), w.grant(), w.refused); err != nil {
		return err
	}
	handle(w, callLook, w.lookAgain)
	handleFiles(w, callEnter, w.enter)
	handle(w, callPath, func(_ context.Context, passage uint64) (iscsi.Path, error) { return w.gate.Path(passage) })
	handle(w, callCut, func(_ context.Context, passage uint64) (none, error) { w.gate.Cut(passage); return none{}, nil })
	handle(w, callReplace, w.gate.Replace)
	handle(w, callDiscover, func(ctx context.Context, l iscsi.Login) ([]iscsi.Found, error) {
		return w.gate.Discover(ctx, l.Portal, l.Initiator)
	})
	handle(w, callReach, func(ctx context.Context, portal string) (none, error) { return none{}, w.gate.Reach(ctx, portal) })
	return nil
}

// login is how to log in to the volume, with the CHAP secret that host.json has at the time.
func (w *Warden) login(initiator string, isid [6]byte) iscsi.Config {
	cfg := nexus.OnHost(nexus.Config(*w.cfg.Host.Volume, initiator, isid), filepath.Dir(w.cfg.RunDir))
	cfg.Refresh = nexus.Refresh(*w.cfg.Host.Volume, func() *hostcfg.Volume {
		// A fence logs in, too, and must not wait for a /perm that hangs.
		read := w.reading.DoChan("", func() (any, error) {
			c, err := hostcfg.Load(w.cfg.HostConfig)
			if err == nil {
				w.volume.Store(c.Volume)
			}
			return nil, err
		})
		select {
		case <-read:
		case <-time.After(100 * time.Millisecond):
		}
		return w.volume.Load()
	})
	return cfg
}

// grant is what the process may do at the target: to use the VM's blocks, and to shut out other copies of this VM.
func (w *Warden) grant() iscsi.Grant {
	name, slot := w.cfg.Host.Name, w.share.Definition.Slot
	own, public := w.share.Blocks()
	return iscsi.Grant{
		BlockSize: w.share.BlockSize, Own: own, Public: public,
		Ports: []iscsi.Port{
			{Initiator: nexus.OfVM(name, slot), ISID: nexus.ISID(slot), AnyISID: true},
			{Initiator: nexus.Initiator(name), ISID: nexus.ISID(slot)},
		},
		Rivals: func(list []iscsi.Registration) []iscsi.Port {
			peer := ""
			if p := w.host.Load().Peer; p != nil {
				peer = strings.ToLower(p.Name)
			}
			return nexus.Copies(list, "", peer, slot)
		},
		Ousts: func(p iscsi.Port) bool {
			host, of, _ := nexus.Holder(p.Initiator)
			return host != "" && (of == nexus.Daemon || of == slot) && p.ISID == nexus.ISID(slot)
		},
	}
}

// lookISID is for the session that only looks for the VM's share. It lies outside of the slots, and those of two VMs rarely meet; if they
// do, one of the two is thrown out, and logs in again.
func lookISID(name string) [6]byte {
	h := fnv.New32a()
	h.Write([]byte(name))
	return nexus.ISID(256 + int(h.Sum32()%60000))
}

// look reads the VM's share by a session of its own, which it then gives to also, unless that is nil.
func (w *Warden) look(ctx context.Context, also func(*iscsi.Session) error) (share volume.Share, err error) {
	w.looking.Lock()
	defer w.looking.Unlock()
	cfg := w.login(nexus.Initiator(w.cfg.Host.Name), lookISID(w.cfg.Name))
	cfg.Notify = w.say
	s, err := iscsi.Dial(ctx, cfg)
	if err != nil {
		return share, noLogin{err}
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	vol, err := volume.Open(ctx, s)
	if err != nil {
		return share, err
	}
	if share, err = vol.ShareOf(ctx, w.cfg.Name); err != nil || also == nil {
		return share, err
	}
	return share, also(s)
}

// nameless says that the target tells no ISIDs.
func nameless(ctx context.Context, s *iscsi.Session) (yes bool, err error) {
	list, _, err := s.Registrations(ctx)
	for _, r := range list {
		yes = yes || r.Port == (iscsi.Port{}) || r.Port.Initiator != "" && r.Port.AnyISID // the first: a key alone
	}
	return yes, err
}

// lookAgain tells the process what the definition says now, and has the filter of frames follow it.
func (w *Warden) lookAgain(ctx context.Context, _ none) (volume.Share, error) {
	share, err := w.look(ctx, nil)
	if err != nil {
		return share, err
	}
	def := share.Definition
	if def.UUID != w.share.Definition.UUID { // that is another VM of the same name
		return volume.Share{Definition: volume.Definition{Name: def.Name, UUID: def.UUID}}, nil
	}
	w.def.Store(&def)
	w.learnNetwork()
	w.grantGrowth(share)
	return share, nil
}

// grantGrowth lets the process use what its disks have grown by, and its present CDs.
func (w *Warden) grantGrowth(now volume.Share) {
	w.granting.Lock()
	defer w.granting.Unlock()
	if now.Extends(w.granted) {
		w.granted.Disks, w.granted.More = now.Disks, now.More
		w.granted.Definition, w.granted.FormerCD = now.Definition, now.FormerCD
		own, _ := w.granted.Blocks()
		w.gate.SetOwn(own)
	}
}

// cdsEvery is how long a process that doesn't look by itself keeps the space of a removed CD.
const cdsEvery = time.Minute

// watchCDs looks at the volume while the process may use a CD. Its space can be freed while the
// process lives, and that isn't trusted to give it up.
func (w *Warden) watchCDs(ctx context.Context) {
	for tick := time.Tick(cdsEvery); ; {
		select {
		case <-ctx.Done():
			return
		case <-tick:
		}
		w.granting.Lock()
		has := w.granted.Definition.CD != "" || len(w.granted.FormerCD) > 0
		w.granting.Unlock()
		if has {
			_, _ = w.lookAgain(ctx, none{}) // the next tick retries
		}
	}
}

func (w *Warden) enter(ctx context.Context, l iscsi.Login) (p passage, _ descriptors, err error) {
	conn, other, err := socketPair(unix.SOCK_STREAM, pduBuffer)
	if err != nil {
		return p, nil, fmt.Errorf("a connection to the VM's process: %w", err)
	}
	p.Terms, p.Number, err = w.gate.Enter(ctx, l, conn)
	return p, other, err
}

package storage

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/daemon/define"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/nexus"
	"github.com/duet-ft/duet/hvd/volume"
)

// Login is what a daemon logs in to the volume with.
type Login struct {
	Volume hostcfg.Volume
	Host   string // its name
	Peer   string // the other host's, or empty
	RunDir string // the daemon's, where the mirror has its socket
	// Notify is told when the connection is lost and when it is back.
	Notify func(line string)
	// Current returns the volume's settings as of now, for a new CHAP secret. It may be nil.
	Current func() *hostcfg.Volume
	// Aside logs in beside the daemon's own session, which would end if the same port logged in.
	Aside bool
}

// config is how to log in.
func (l Login) config() iscsi.Config {
	cfg := nexus.OnHost(nexus.Config(l.Volume, nexus.Initiator(l.Host), nexus.ISID(nexus.Daemon)), l.RunDir)
	cfg.HeaderDigest, cfg.DataDigest, cfg.MaxOffline, cfg.Notify = true, true, maxOffline, l.Notify
	if l.Current != nil {
		cfg.Refresh = nexus.Refresh(l.Volume, l.Current)
	}
	if l.Aside {
		cfg.ISID[3] = asideISID
	}
	return cfg
}

// asideISID is in the byte that the ports of daemons and VMs have zero, and iscsi's Admits inverts.
const asideISID = 0x5a

// Store is a volume that is logged in to.
type Store struct {
	Blocks volume.Blocks
	// Join makes the session one of those that may write, as the VMs' sessions reserve the volume. It is called once
	// the volume has turned out to be Duet's. warning is what the volume lacks, one line, or empty.
	Join func(ctx context.Context) (warning string, err error)
	// Stay makes sure that the volume is reserved, and this session one of those that may write; nil: that isn't needed. iscsi.ErrFenced: another host
	// has shut it out.
	Stay func(ctx context.Context) error
	// ShutOut takes the right to write away from a keeper (hvd/daemon/define) that is dead or counts as dead; nil: it can be taken from
	// nobody.
	ShutOut func(ctx context.Context, keeper pair.HostID) error
	// ShutOutVM takes the right to write away from all sessions of the VM in a slot, on any host; nil: as above.
	ShutOutVM func(ctx context.Context, slot int) error
	// Err tells why the volume can't be reached right now, or nil. It wraps iscsi.ErrClosed once the session is closed
	// for good and another login is needed.
	Err func() error
	// WriteBack reports whether iscsi.WriteBackRisk applies; nil: it doesn't.
	WriteBack func() bool
	// Close logs out.
	Close func() error
}

// maxOffline is how long the daemon's own commands wait for a lost target: the API should answer meanwhile.
const maxOffline = 10 * time.Second

// Open logs in to the volume by iSCSI. MaxOffline of its session is short: the API should answer while the target is lost.
func Open(ctx context.Context, l Login) (Store, error) {
	var m member
	cfg := l.config()
	cfg.OnReconnect = m.rejoin
	s, err := iscsi.Dial(ctx, cfg)
	if err != nil {
		return Store{}, err
	}
	return Store{
		Blocks: s,
		Join: func(ctx context.Context) (string, error) {
			m.joined.Store(true)
			return m.join(ctx, s)
		},
		Stay:      func(ctx context.Context) error { return m.stay(ctx, s) },
		ShutOut:   func(ctx context.Context, keeper pair.HostID) error { return shutOut(ctx, s, l.Peer, keeper) },
		ShutOutVM: func(ctx context.Context, slot int) error { return shutOutVM(ctx, s, l, slot) },
		Err:       s.Err,
		WriteBack: m.writeBack.Load,
		Close:     s.Close,
	}, nil
}

// fencer is the part of an iscsi.Session that shutOut uses.
type fencer interface {
	Registrations(context.Context) ([]iscsi.Registration, uint32, error)
	Fence(context.Context, iscsi.Port) error
}

// shutOut fences the sessions by which a keeper changes disks: a host's daemon, or the program's volume commands. VMs of that
// host have sessions of their own, and go on.
func shutOut(ctx context.Context, s fencer, peer string, keeper pair.HostID) error {
	return fenceEach(ctx, s, peer, nexus.Daemon, func(p iscsi.Port) bool { return keeps(p, peer, keeper) })
}

// keeps says whether a port may be a keeper's. Volume commands that share their computer's name are keepers by their ISID; where the target doesn't
// tell it, each of them may be the one.
func keeps(p iscsi.Port, peer string, keeper pair.HostID) bool {
	_, slot, host := nexus.Holder(p.Initiator)
	daemon := host && slot == nexus.Daemon && (p.AnyISID || p.HasISID(nexus.ISID(nexus.Daemon)))
	run, tool := strings.CutPrefix(p.Initiator, nexus.Initiator(nexus.Tool))
	switch {
	case !daemon && !tool:
		return false
	case define.Keeper(p.Initiator).ID() == keeper || define.SessionKeeper(p.Initiator, p.ISID).ID() == keeper:
		return true
	}
	return tool && p.AnyISID && !strings.Contains(run, ":") && keeper != define.Keeper(nexus.Initiator(peer)).ID()
}

// shutOutVM fences the sessions of the VM in a slot, on this host and others.
func shutOutVM(ctx context.Context, s *iscsi.Session, l Login, slot int) error {
	list, _, err := s.Registrations(ctx)
	if errors.Is(err, iscsi.ErrUnsupported) {
		return nil // then nobody can be shut out
	}
	if err != nil {
		return err
	}
	for _, p := range append(nexus.Copies(list, "", l.Peer, slot), nexus.Victim(l.Host, slot)) {
		if nexus.Shares(p) { // it asks the block before it writes again
			err = s.Oust(ctx, p)
		} else {
			err = s.Fence(ctx, p)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// fenceEach fences the registered ports that are meant, and the peer's of a slot if it is: also where the target tells no names.
func fenceEach(ctx context.Context, s fencer, peer string, slot int, meant func(iscsi.Port) bool) error {
	list, _, err := s.Registrations(ctx)
	if errors.Is(err, iscsi.ErrUnsupported) {
		return nil // then nobody can be shut out
	}
	if err != nil {
		return err
	}
	var ports []iscsi.Port
	if peer != "" {
		ports = append(ports, iscsi.Port{Initiator: nexus.Initiator(peer), ISID: nexus.ISID(slot)})
	}
	for _, r := range list {
		if !slices.Contains(ports, r.Port) {
			ports = append(ports, r.Port)
		}
	}
	for _, p := range ports {
		if !meant(p) {
			continue
		}
		if err := s.Fence(ctx, nexus.WithISID(p)); err != nil {
			return err
		}
	}
	return nil
}

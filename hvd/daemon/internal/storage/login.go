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

// Login has the parameters of a login to a volume.
type Login struct {
	Volume hostcfg.Volume
	Host   string // the name of this host
	Peer   string // the name of its partner, or empty
	RunDir string // the daemon's, where the mirror has its socket
	// Notify receives a line when the connection is lost, and when it is back.
	Notify func(line string)
	// Current returns the latest settings, which may have a new CHAP secret. It may be nil.
	Current func() *hostcfg.Volume
	// Aside selects a second initiator port, so that the login doesn't end the daemon's session.
	Aside bool
}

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

// asideISID marks the port for Login.Aside. Daemons and VMs have 0 in that byte of the ISID, and
// iscsi.Session.Admits uses the inverse.
const asideISID = 0x5a

// Store is a login to a volume. Stay, ShutOut, ShutOutVM and WriteBack may be nil.
type Store struct {
	Blocks volume.Blocks
	// Join registers the session with the volume's reservation, which allows it to write. warning
	// names a feature that the target lacks, or is empty.
	Join func(ctx context.Context) (warning string, err error)
	// Stay renews the reservation. It fails with iscsi.ErrFenced if this session was fenced.
	Stay func(ctx context.Context) error
	// ShutOut fences a define.Keeper that counts as dead.
	ShutOut func(ctx context.Context, keeper pair.HostID) error
	// ShutOutVM fences all sessions of the VM in a slot, on any host.
	ShutOutVM func(ctx context.Context, slot int) error
	// Err returns why the volume is unreachable, or nil. It wraps iscsi.ErrClosed once a new login
	// is needed.
	Err func() error
	// WriteBack reports whether iscsi.WriteBackRisk applies.
	WriteBack func() bool
	// Close logs out.
	Close func() error
}

// maxOffline is how long a command waits for a lost target. It is short, so that the API answers.
const maxOffline = 10 * time.Second

// Open logs in to the volume by iSCSI.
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

// shutOut fences the sessions by which a keeper changes disks: those of a host's daemon, or of "hvd
// volume". That host's VMs have sessions of their own, and keep running.
func shutOut(ctx context.Context, s fencer, peer string, keeper pair.HostID) error {
	return fenceEach(ctx, s, peer, nexus.Daemon, func(p iscsi.Port) bool { return keeps(p, peer, keeper) })
}

// keeps reports whether a port may belong to a keeper. Runs of "hvd volume" that share an initiator
// name differ only in their ISID, so all of them match if the target doesn't list ISIDs.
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
		return nil // Without reservations, there is no fencing.
	}
	if err != nil {
		return err
	}
	for _, p := range append(nexus.Copies(list, "", l.Peer, slot), nexus.Victim(l.Host, slot)) {
		if nexus.Shares(p) { // The VM reads its arbiter block before it writes again.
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

// fenceEach fences the registered ports that meant selects. It also tries the partner's port for
// the slot, since some targets don't list their initiators.
func fenceEach(ctx context.Context, s fencer, peer string, slot int, meant func(iscsi.Port) bool) error {
	list, _, err := s.Registrations(ctx)
	if errors.Is(err, iscsi.ErrUnsupported) {
		return nil // Without reservations, there is no fencing.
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

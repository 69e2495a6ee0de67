// Package storage is the daemon's access to the shared volume.
//
// All parts of the daemon read and change the volume by one Session; the VMs' processes have their
// own. A Service checks that the volume can be trusted: that the partner has the same one
// (sharing.go), that it hasn't gone back in time (outdated.go), and that no write is in doubt
// (writeerrors.go). It also examines other LUNs for users (units.go).
//
// # Life of a session
//
//	no settings --> log in --> open the volume --> join --> watch: read the definitions, stay reserved, repair --> closed --+
//	                  ^         (only Duet's)                                                                             |
//	                  +------------------------------ after Retry ---------------------------------------------------------+
//
// A host that is taken for dead by another one is shut out of the volume. It gives up what it was changing there, and joins again.
package storage

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/daemon/internal/journal"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/volume"
)

const (
	// readLimit bounds a look at the definitions on the volume.
	readLimit = 15 * time.Second
	// lookAgain is when a volume that isn't Duet's is read once more to say what is on it.
	lookAgain = time.Minute
	// unreadLine is the state of a volume that is open, until the host has the VMs that it defines.
	unreadLine = "no volume: the VM definitions aren't read yet"
)

// Config is what a Session needs.
type Config struct {
	// Settings are host.json's, as of now.
	Settings func() *hostcfg.Config
	// Open logs in to the volume; the function Open.
	Open   func(ctx context.Context, l Login) (Store, error)
	Report *journal.Reporter
	// Poll is how often definitions are looked at, and Retry the pause after a failure.
	Poll, Retry time.Duration
	// Unnamed is called each Retry while the settings name no volume, or no host.
	Unnamed func()
	// Read reads the definitions; nil: volume.Volume.Contents.
	Read func(ctx context.Context, v *volume.Volume) (volume.Contents, error)
	// Defined is told the definitions each time they were read. Its calls don't overlap.
	Defined func(ctx context.Context, v *volume.Volume, c volume.Contents)
	// Extents is for volume.Volume.AllowExtents.
	Extents func() bool
	// GiveUp breaks off this host's changes of disks: it may not write any more, or can't. With final, no others may begin.
	GiveUp func(final bool)
	// Gate decides whether Change may change the volume now.
	Gate *admit.Gate
}

// Session is the daemon's session to the volume. Its methods may be called concurrently.
type Session struct {
	cfg  Config
	wake chan struct{} // look at the volume now
	// reading is held while definitions are read and carried out, so that an older list never follows a newer one.
	reading sync.Mutex

	mu     sync.Mutex
	store  Store         // the last that was joined
	blocks volume.Blocks // of the present one, also where the volume isn't Duet's
	volume *volume.Volume
	state  State
	seen   bool // the definitions have been read, and passed to Config.Defined
}

// State says how the volume is.
type State struct {
	Line    string // "ok", or what is wrong
	Warning string // what the volume lacks, or empty
	Risk    string // a setting of the target that can lose data, or empty
	ID      string // empty: it isn't there
}

// New makes a session that isn't logged in yet: Run does so.
func New(cfg Config) *Session {
	if cfg.Read == nil {
		cfg.Read = func(ctx context.Context, v *volume.Volume) (volume.Contents, error) { return v.Contents(ctx) }
	}
	return &Session{cfg: cfg, wake: make(chan struct{}, 1), state: State{Line: "no volume: not logged in yet"}}
}

// Wake has the session look at the definitions now.
func (s *Session) Wake() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// Run logs in, opens the volume and watches it, and begins anew when that fails, until ctx ends.
func (s *Session) Run(ctx context.Context) {
	var last vacancy
	for ctx.Err() == nil {
		cfg := s.cfg.Settings()
		if why := unnamed(cfg); why != "" { // until the host is paired
			s.set(nil, why, "")
			s.sleep(ctx, s.cfg.Retry, s.wake)
			s.cfg.Unnamed()
			continue
		}
		store, v, warning, err := s.open(ctx, cfg, &last)
		if err != nil {
			s.set(nil, "no volume: "+api.OneLine(err.Error()), "")
			s.sleep(ctx, s.cfg.Retry, nil)
			continue
		}
		s.mu.Lock()
		s.store = store
		s.mu.Unlock()
		s.set(v, "ok", warning)
		s.watch(ctx, store, v, warning)
		if ctx.Err() == nil {
			if errors.Is(store.Err(), iscsi.ErrFenced) {
				s.cfg.Report.Emit(api.EventVolume, api.ReasonShutOut, "")
			}
			s.set(nil, "no volume: the session was closed", "")
		}
		s.cfg.GiveUp(ctx.Err() != nil) // VMs are given back while there is a session
		s.leave(store)
		s.sleep(ctx, s.cfg.Retry, s.wake) // a VM may report that the volume has gone back
	}
}

// leave closes a store.
func (s *Session) leave(store Store) {
	s.mu.Lock()
	s.blocks = nil
	s.mu.Unlock()
	store.Close()
}

// sleep waits for d or for a value on wake; it reports false when ctx has ended.
func (s *Session) sleep(ctx context.Context, d time.Duration, wake <-chan struct{}) bool {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	case <-wake:
	}
	return ctx.Err() == nil
}

// unnamed says what is missing to log in with, or "".
func unnamed(cfg *hostcfg.Config) string {
	switch {
	case cfg.Offered && cfg.Name == "":
		return fmt.Sprintf("no volume: the DHCP server offers %s at %s, which this host takes when it is paired, or has a \"name\" in host.json",
			cfg.Volume.Target, cfg.Volume.Portal)
	case cfg.Volume == nil:
		return "no volume: host.json names none; choose one under Setup in the web UI, or by duet volume format or duet volume mirror"
	case cfg.Name == "":
		return "no volume: host.json has no name, and the peer would log in by the same one; add a \"name\""
	}
	return ""
}

// open logs in and opens the volume. Only one that is Duet's is joined: a reservation would keep others from theirs.
func (s *Session) open(ctx context.Context, cfg *hostcfg.Config, last *vacancy) (store Store, v *volume.Volume, warning string, err error) {
	peer := ""
	if cfg.Peer != nil {
		peer = cfg.Peer.Name
	}
	store, err = s.cfg.Open(ctx, Login{
		Volume: *cfg.Volume, Host: cfg.Name, Peer: peer, Notify: func(line string) { s.cfg.Report.Log("volume: " + line) },
		Current: func() *hostcfg.Volume { return s.cfg.Settings().Volume },
	})
	if err != nil {
		return store, nil, "", err
	}
	s.mu.Lock()
	s.blocks = store.Blocks
	s.mu.Unlock()
	if v, err = volume.Open(ctx, store.Blocks); errors.Is(err, volume.ErrNotDuet) {
		err = last.explain(ctx, store.Blocks, err)
	} else if errors.Is(err, volume.ErrMoved) {
		err = nil // its definitions can't be read, but finishing the move needs the session
	}
	if err == nil {
		v.AllowExtents(s.cfg.Extents)
		v.OnRepairOf(func(piece string, fault error) {
			s.cfg.Report.Emit(api.EventVolume, api.ReasonVolumeRepaired, "", "piece", piece, "error", fault)
		})
		warning, err = store.Join(ctx)
	}
	if err != nil {
		s.leave(store)
	}
	return store, v, warning, err
}

// vacancy is why a volume that isn't Duet's can't be formatted, or nil, and when that was looked at.
type vacancy struct {
	err error
	at  time.Time
}

// explain says what becomes of a volume that isn't Duet's: it can't be used as it is, or it waits to be formatted, which
// is never done unasked.
func (l *vacancy) explain(ctx context.Context, b volume.Blocks, why error) error {
	if now := time.Now(); now.Sub(l.at) >= lookAgain {
		l.err, l.at = volume.Vacant(ctx, b), now
	}
	if l.err != nil {
		return l.err
	}
	return fmt.Errorf("%w; if it's meant for Duet, make it so: duet volume format", why)
}

// watch carries out what the definitions say, until ctx ends or the session is closed.
func (s *Session) watch(ctx context.Context, store Store, v *volume.Volume, warning string) {
	life, end := context.WithCancel(ctx)
	var repairing sync.WaitGroup
	defer repairing.Wait()
	defer end()
	for first := true; ; first = false {
		state := "ok"
		if err := s.read(ctx, v); err != nil {
			state = "no volume: " + api.OneLine(err.Error())
		} else {
			s.stay(ctx, store)
		}
		if ctx.Err() != nil || errors.Is(store.Err(), iscsi.ErrClosed) {
			return
		}
		if first { // an earlier repair would hide that the volume is an incomplete copy
			repairing.Go(func() { s.repair(life, v) }) // it may have to wait for a minute
		}
		s.set(v, state, warning)
		if !s.sleep(ctx, s.cfg.Poll, s.wake) {
			return
		}
	}
}

// read reads the definitions, and tells of them.
func (s *Session) read(ctx context.Context, v *volume.Volume) error {
	ctx, cancel := context.WithTimeout(ctx, readLimit)
	defer cancel()
	s.reading.Lock()
	defer s.reading.Unlock()
	c, err := s.cfg.Read(ctx, v)
	if err != nil {
		return err
	}
	s.cfg.Defined(ctx, v, c)
	s.mu.Lock()
	s.seen = true
	s.mu.Unlock()
	return nil
}

// stay makes sure that the volume is reserved: the reservation may end with the program that held it, and then everybody could write. A host that
// was shut out joins again once nothing that it began before is under way.
func (s *Session) stay(ctx context.Context, store Store) {
	if store.Stay == nil {
		return
	}
	limited, cancel := context.WithTimeout(ctx, readLimit)
	err := store.Stay(limited)
	cancel()
	if errors.Is(err, iscsi.ErrFenced) && !errors.Is(err, iscsi.ErrClosed) {
		err = s.Rejoin(ctx)
	}
	if err != nil && ctx.Err() == nil {
		s.cfg.Report.LogChange("reservation", "the volume's reservation can't be made sure of: "+api.OneLine(err.Error()))
	}
}

func (s *Session) set(v *volume.Volume, line, warning string) {
	s.mu.Lock()
	s.volume, s.state = v, State{Line: line, Warning: warning}
	if v != nil {
		s.state.ID = v.ID().String()
	}
	s.mu.Unlock()
	if line == "ok" {
		line = "volume " + v.ID().String() + " is there"
	}
	s.cfg.Report.LogChange("volume", line)
	if warning != "" {
		s.cfg.Report.LogChange("warning", warning)
	}
}

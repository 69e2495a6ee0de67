// Package storage is the daemon's access to the shared volume.
//
// All parts of the daemon read and change the volume by one Session; the VMs' processes have their
// own. A Service checks that the volume can be trusted: that the partner has the same one
// (sharing.go), that it hasn't gone back in time (outdated.go), and that no write is in doubt
// (writeerrors.go). It also examines other LUNs for users (units.go).
//
// # Life of a session
//
//	log in --> open the volume --> join its reservation --> watch --> closed --> log in again
//
// A host that its partner takes for dead is fenced. It cancels its changes, and joins again.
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
	// readLimit bounds one reading of the definitions.
	readLimit = 15 * time.Second
	// lookAgain is how often a volume that isn't Duet's is examined for foreign data.
	lookAgain = time.Minute
	// unreadLine is the state of an open volume until its definitions have been read.
	unreadLine = "no volume: the VM definitions aren't read yet"
)

// Config is what a Session needs.
type Config struct {
	// Settings returns the current content of host.json.
	Settings func() *hostcfg.Config
	// Open logs in to the volume. Outside tests it is the function Open.
	Open   func(ctx context.Context, l Login) (Store, error)
	Report *journal.Reporter
	// Poll is how often the definitions are read, and Retry is the pause after a failure.
	Poll, Retry time.Duration
	// Unnamed is called each Retry while the settings name no volume, or no host.
	Unnamed func()
	// Read reads the definitions. The default is volume.Volume.Contents.
	Read func(ctx context.Context, v *volume.Volume) (volume.Contents, error)
	// Defined receives the definitions after each reading. Its calls don't overlap.
	Defined func(ctx context.Context, v *volume.Volume, c volume.Contents)
	// Extents is for volume.Volume.AllowExtents.
	Extents func() bool
	// MakeRoom is for volume.Volume.OnCrowded.
	MakeRoom func(context.Context, volume.Draft)
	// GiveUp cancels this host's writes to disks. With final, no more may begin.
	GiveUp func(final bool)
	// Gate decides whether Change may change the volume now.
	Gate *admit.Gate
}

// Session is the daemon's session to the volume. Its methods may be called concurrently.
type Session struct {
	cfg  Config
	wake chan struct{} // triggers a reading
	// reading serializes Read and Defined, so that an older list never follows a newer one.
	reading sync.Mutex

	mu     sync.Mutex
	store  Store         // the last that was joined
	blocks volume.Blocks // of the present login, even if the volume isn't Duet's
	volume *volume.Volume
	state  State
	seen   bool // the definitions have been read, and passed to Config.Defined
}

// State describes the volume.
type State struct {
	Line    string // "ok", or what is wrong
	Warning string // what the volume lacks, or empty
	Risk    string // a setting of the target that can lose data, or empty
	ID      string // empty without a volume
}

// New returns a session that logs in when Run is called.
func New(cfg Config) *Session {
	if cfg.Read == nil {
		cfg.Read = func(ctx context.Context, v *volume.Volume) (volume.Contents, error) { return v.Contents(ctx) }
	}
	return &Session{cfg: cfg, wake: make(chan struct{}, 1), state: State{Line: "no volume: not logged in yet"}}
}

// Wake triggers a reading of the definitions.
func (s *Session) Wake() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// Run logs in and watches the volume, and starts over after a failure, until ctx ends.
func (s *Session) Run(ctx context.Context) {
	var last vacancy
	for ctx.Err() == nil {
		cfg := s.cfg.Settings()
		if why := unnamed(cfg); why != "" { // Pairing may provide the settings.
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
		s.cfg.GiveUp(ctx.Err() != nil) // Jobs release their VMs before the logout.
		s.leave(store)
		s.sleep(ctx, s.cfg.Retry, s.wake) // A VM may report an outdated volume.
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

// unnamed returns which setting is missing for a login, or "".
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

// open logs in and opens the volume. It joins only a volume that is Duet's, since the reservation
// would block the users of a foreign one.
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
		err = nil // The definitions are unreadable, but finishing the move needs the session.
	}
	if err == nil {
		v.AllowExtents(s.cfg.Extents)
		v.OnCrowded(s.cfg.MakeRoom)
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

// vacancy caches the result of volume.Vacant.
type vacancy struct {
	err error
	at  time.Time
}

// explain returns the error for a volume that isn't Duet's: it holds foreign data, or it is empty
// and a user has to format it.
func (l *vacancy) explain(ctx context.Context, b volume.Blocks, why error) error {
	if now := time.Now(); now.Sub(l.at) >= lookAgain {
		l.err, l.at = volume.Vacant(ctx, b), now
	}
	if l.err != nil {
		return l.err
	}
	return fmt.Errorf("%w; if it's meant for Duet, make it so: duet volume format", why)
}

// watch polls the definitions and renews the reservation, until ctx or the session ends.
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
		if first { // A repair before the first reading would hide an incomplete copy.
			repairing.Go(func() { s.repair(life, v) }) // It may block for a minute.
		}
		s.set(v, state, warning)
		if !s.sleep(ctx, s.cfg.Poll, s.wake) {
			return
		}
	}
}

// read reads the definitions, and passes them to Config.Defined.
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

// stay renews the reservation, which may end with the program that held it and would then let
// everybody write. If this host was fenced, it joins again.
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

package settings

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/duet-ft/duet/hvd/daemon/internal/settings/hostset"
	"github.com/duet-ft/duet/hvd/hostcfg"
)

const (
	// networkLimit is how long the daemon waits at its start for netcfg to apply new settings, and
	// networkEvery how often it checks.
	networkLimit = 20 * time.Second
	networkEvery = 100 * time.Millisecond
)

// Store is a hostset.Store with a lock. It outlives a restart of the daemon for new settings. A new
// Store that finds a trial on the disk undoes it, since a crash or a power failure interrupted it.
type Store struct {
	Files hostset.Files
	// Services is the directory in which netcfg records the settings that it has applied.
	Services string
	// ConfirmWithin is how long a trial lasts.
	ConfirmWithin time.Duration

	mu     sync.Mutex // held while the disk is written
	store  *hostset.Store
	undone []string // the fields of a trial that was undone at the process's start
	waits  string   // the long work that the daemon's restart waits for, or empty

	// These are copies of the store's state, for readers that must not wait for the disk.
	trial, waiting, passwordChosen atomic.Bool
	warnings                       atomic.Pointer[[]string]
}

// locked runs do with the store locked.
func locked[T any](s *Store, do func(*hostset.Store) T) T {
	s.mu.Lock()
	defer s.mu.Unlock()
	defer s.publish()
	return do(s.store)
}

// Apply writes the staged settings to host.json, and begins their trial. The daemon calls it at
// each start, before it reads that file. name is the host's default name.
func (s *Store) Apply(name string) (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waits = ""
	if s.store == nil {
		s.store, s.undone, err = hostset.Open(s.Files, name)
	}
	if err == nil {
		err = s.store.Apply()
	}
	// Until netcfg has given up the old address, a confirmation would prove nothing. If it never
	// does, the trial expires at once.
	deadline := time.Now()
	for !s.networkApplied() && time.Since(deadline) < networkLimit {
		time.Sleep(networkEvery)
	}
	if s.networkApplied() {
		deadline = time.Now().Add(s.ConfirmWithin)
	}
	s.store.Begin(deadline)
	s.publish()
	return err
}

// networkApplied reports whether netcfg runs with the present host.json, or hasn't started yet.
func (s *Store) networkApplied() bool {
	applied, err := os.ReadFile(filepath.Join(s.Services, hostcfg.NetworkFile))
	wanted, read := hostcfg.NetworkID(s.Files.Config)
	return err != nil || !read || string(applied) == wanted
}

// publish updates the copies of the store's state. The caller holds the lock.
func (s *Store) publish() {
	var lines []string
	if staged := strings.Join(s.store.Staged.Paths(), ", "); staged != "" && s.waits != "" {
		lines = append(lines, "changes of "+staged+" apply by themselves, but wait while "+s.waits)
	} else if staged != "" {
		lines = append(lines, "changes of "+staged+" apply from the next restart on: duet host restart")
	}
	if s.store.OnTrial() {
		lines = append(lines, "changes of "+strings.Join(s.store.Old.Paths(), ", ")+" are undone unless they are confirmed: duet host confirm")
	}
	if s.store.Missed {
		lines = append(lines, "the partner's change of the volume was undone on this host: set it here again, by duet host set")
	}
	s.warnings.Store(&lines)
	s.trial.Store(s.store.OnTrial())
	s.waiting.Store(s.waits != "")
	s.passwordChosen.Store(s.store.Chosen)
}

// OnTrial reports whether a change waits for its confirmation.
func (s *Store) OnTrial() bool { return s.trial.Load() }

// Waiting reports whether a change applies by itself when long work has ended.
func (s *Store) Waiting() bool { return s.waiting.Load() }

// PasswordChosen reports whether a user has set the password, which the console must then not show.
func (s *Store) PasswordChosen() bool { return s.passwordChosen.Load() }

// Warnings returns a line for each change that isn't complete.
func (s *Store) Warnings() []string { return slices.Clone(*s.warnings.Load()) }

// MarkNew makes the host inherit the settings that it lacks from its next partner.
func (s *Store) MarkNew() error { return locked(s, (*hostset.Store).MarkNew) }

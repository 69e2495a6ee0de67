// Package backups backs up the pair's VMs to its SFTP or S3 destination, on request through the API
// and on a schedule.
//
// # Place
//
// Package vms creates the Service, which gets a status every few seconds. Package schedule decides,
// hvd/backup reads and writes the destination, and package jobs runs all long work. A host makes
// one scheduled backup at a time, and verifies in parallel (check.go).
//
// # Other pairs
//
// A backup's origin is the ID of the pair's volume. Those of other origins can be listed, verified
// and restored. They never count for the schedule and are never pruned, so a pair that tries a
// restore disturbs nothing.
package backups

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/backup"
	"github.com/duet-ft/duet/hvd/backup/remote"
	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/backups/schedule"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/jobs"
	"github.com/duet-ft/duet/hvd/hostcfg"
)

// Pair gives access to the VMs, the volume and the partner.
type Pair interface {
	// Origin is the volume's ID.
	Origin() (string, error)
	// Names returns the names of all VMs by their UUIDs, in lower case.
	Names() map[string]string
	// UUID fails if there is no such VM.
	UUID(ctx context.Context, vm string) (string, error)
	ReadVM(ctx context.Context, vm string, r api.StreamRequest) (stream.Source, error)
	CanRestore(ctx context.Context, name string, replace bool) error
	Restore(ctx context.Context, name string, replace bool, from stream.Source, progress func(done, total int64)) (string, error)
	// Jobs are those of both hosts.
	Jobs(ctx context.Context) []api.Job
	// AskPartner returns the partner's Service.Report, or fails as link.Call does.
	AskPartner(ctx context.Context) (schedule.Report, error)
}

type Config struct {
	Pair     Pair
	Jobs     *jobs.Table
	Settings func() (*hostcfg.Backup, error)
	Open     func(context.Context, remote.Config) (backup.Destination, error)
	// Pause is the first wait for a retry: see schedule.New.
	Pause time.Duration
	Now   func() time.Time // the wall clock
	// WholeChains reports whether a host may run a release that needs all parents of a backup.
	WholeChains func() bool
	// Load returns what Save was last given, also before the host restarted.
	Load func() ([]byte, error)
	Save func([]byte) error
	// Log logs a line unless it was the topic's last.
	Log func(topic, line string)
}

// Service implements ops.Service. Its methods may be called concurrently.
type Service struct {
	cfg               Config
	born              time.Time
	ask, work, verify chan struct{} // Observe wakes Run's goroutines
	life              context.Context
	end               context.CancelFunc
	listing           chan struct{}                  // full while a listing is being made
	probed            atomic.Pointer[hostcfg.Backup] // the settings of the last test write

	mu       sync.Mutex
	settings *hostcfg.Backup // replaced, never changed
	times    hostcfg.Times
	fault    error // why the settings can't be read
	core     *schedule.Core
	vms      []schedule.VM
	names    map[string]string  // by UUID, as the cached listings have them
	observed bool               // core has the VMs and the present settings
	reading  map[string]reading // the VMs that are being backed up, by UUID
	cache    map[string]cached
	changes  uint64 // counts invalidations of the cache
}

// New reads the settings.
func New(cfg Config) *Service {
	s := &Service{
		cfg: cfg, born: time.Now(), core: schedule.New(cfg.Pause, load(cfg)),
		ask: make(chan struct{}, 1), work: make(chan struct{}, 1), verify: make(chan struct{}, 1),
		listing: make(chan struct{}, 1), reading: map[string]reading{},
	}
	s.life, s.end = context.WithCancel(context.Background())
	s.Reload()
	return s
}

// Reload reads the settings again. Running jobs keep the old ones.
func (s *Service) Reload() {
	settings, err := s.cfg.Settings()
	if err != nil {
		settings = &hostcfg.Backup{}
		s.cfg.Log("backup.json", "the backup settings are damaged: "+err.Error())
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.settings, s.times, s.fault, s.observed = settings, settings.Times(), err, false
	s.cache, s.changes = map[string]cached{}, s.changes+1
	s.core.Retry()
}

// Facts returns the backups' input to the status.
func (s *Service) Facts() (f status.Backups) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.fault != nil {
		f.Fault = api.OneLine(s.fault.Error())
	}
	if s.settings.URL != "" {
		f.Summary = s.core.Summary()
		_, f.Next = s.times.Around(s.cfg.Now())
		f.Unsure = f.Unsure || !s.observed
	}
	return f
}

// Report returns the schedule's report for the partner.
func (s *Service) Report() schedule.Report {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.core.Report()
}

// target is a snapshot of the settings, which one piece of work uses throughout.
type target struct {
	*hostcfg.Backup
	zone *time.Location
	// skipUnreadable is set only for a backup that a user has asked for with it.
	skipUnreadable bool
}

func (s *Service) target() (target, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := target{Backup: s.settings, zone: s.times.Zone}
	switch {
	case s.fault != nil:
		return t, api.Refusef(http.StatusConflict, api.ReasonBadSettings, "the backup settings are damaged: %v; set them again", s.fault)
	case t.URL == "":
		return t, api.Refusef(http.StatusConflict, api.ReasonNoDestination, "the pair has no backup destination: set backup.url")
	}
	return t, nil
}

// note runs do with the lock, unless the pair has another destination by now.
func (s *Service) note(t target, do func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if t.URL == s.settings.URL {
		do()
	}
}

func (s *Service) connect(ctx context.Context, t target) (backup.Destination, error) {
	dest, err := s.cfg.Open(ctx, remote.Config{
		URL: t.URL, Password: t.Password, SSHKey: t.SSHKey, HostKey: t.HostKey,
		AccessKey: t.AccessKey, SecretKey: t.SecretKey, Region: t.Region, PlainHTTP: t.PlainHTTP, CA: t.CA,
	})
	return dest, ofDestination(err)
}

// coded adds an HTTP status and a reason to the errors of hvd/backup and of a login.
func coded(err error) error {
	if key, ok := errors.AsType[*remote.HostKeyError](err); ok {
		e := api.Refusef(http.StatusBadGateway, api.ReasonHostKeyUnknown, "%v", err)
		e.HostKey = ssh.FingerprintSHA256(key.Key)
		if key.Changed {
			e.Reason = api.ReasonHostKeyChanged
		}
		return e
	}
	switch {
	case errors.Is(err, backup.ErrDamaged):
		return api.Refusef(http.StatusConflict, api.ReasonBackupDamaged, "%v", err)
	case errors.Is(err, backup.ErrAmbiguous):
		return api.Refusef(http.StatusConflict, api.ReasonInvalid, "%v", err)
	case errors.Is(err, backup.ErrNeeded):
		return api.Refusef(http.StatusConflict, api.ReasonInvalid, "%v; to delete them too, give --dependents", err)
	case errors.Is(err, backup.ErrNotFound):
		return api.Errorf(http.StatusNotFound, "%v", err)
	case errors.Is(err, backup.ErrKey), errors.Is(err, backup.ErrPlain):
		return api.Refusef(http.StatusBadRequest, api.ReasonKeyNeeded, "%v", err)
	case errors.Is(err, backup.ErrFull):
		return api.Refusef(http.StatusBadGateway, api.ReasonDestinationFailed, "%v", err)
	}
	return err
}

// ofDestination is like coded, but attributes any unknown error to the destination.
func ofDestination(err error) error {
	err = coded(err)
	if _, known := errors.AsType[*api.Error](err); err == nil || known {
		return err
	}
	return api.Refusef(http.StatusBadGateway, api.ReasonDestinationFailed, "%v", err)
}

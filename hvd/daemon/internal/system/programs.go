package system

import (
	"context"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/service"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/daemon/internal/supervise"
	"github.com/duet-ft/duet/hvd/daemon/ops"
)

const (
	// pollEvery is how often the other programs are polled, and askLimit how long they may take.
	pollEvery = 5 * time.Second
	askLimit  = 3 * time.Second
	// rebootLimit is how long a program may take from its permission to the reboot. If it fails or
	// dies meanwhile, jobs can start again after that.
	rebootLimit = time.Minute
)

// Services reaches the programs beside the daemon, as a Sockets does.
type Services interface {
	Check(context.Context) []api.Finding
	Update(context.Context) (api.Update, error)
	HostDisks(context.Context) ([]api.HostDisk, error)
}

// Sockets is the directory in which those programs listen.
type Sockets string

// Check implements Services.
func (s Sockets) Check(ctx context.Context) []api.Finding { return service.Check(ctx, string(s)) }

// Update implements Services.
func (s Sockets) Update(ctx context.Context) (api.Update, error) {
	return service.Update(ctx, string(s))
}

// HostDisks implements Services.
func (s Sockets) HostDisks(ctx context.Context) ([]api.HostDisk, error) {
	return service.HostDisks(ctx, string(s))
}

// Programs connects the updater, the installer and the other programs of a host to the admission
// policy: it reports their conditions, and answers their questions.
type Programs struct {
	services Services
	gate     *admit.Gate
	inMemory func() bool

	findings atomic.Pointer[[]api.Finding]
	update   atomic.Pointer[api.Update]
}

// NewPrograms returns Programs that haven't been polled yet. inMemory reports whether the host's
// files are lost at a reboot.
func NewPrograms(services Services, inMemory func() bool, gate *admit.Gate, t ops.Table) *Programs {
	p := &Programs{services: services, gate: gate, inMemory: inMemory}
	p.findings.Store(new([]api.Finding))
	p.update.Store(new(api.Update))
	gate.Watch(p.senseUpdate, admit.Updating, admit.UpdateTrial)
	gate.Watch(p.senseInstallation, admit.Installing, admit.Installed, admit.InMemory)
	ops.Admit.Register(t, p.Admit)
	return p
}

// Run polls the programs until ctx ends.
func (p *Programs) Run(ctx context.Context) {
	for again := true; again; again = supervise.Sleep(ctx, pollEvery) {
		limited, cancel := context.WithTimeout(ctx, askLimit)
		findings := p.services.Check(limited)
		p.pollUpdate(limited)
		cancel()
		p.findings.Store(&findings)
	}
}

// pollUpdate reports whether the updater has answered. If not, its last answer stays.
func (p *Programs) pollUpdate(ctx context.Context) bool {
	u, err := p.services.Update(ctx)
	if err == nil {
		p.update.Store(&u)
	}
	return err == nil
}

// Findings returns what the programs last added to the host's health check.
func (p *Programs) Findings() []api.Finding { return *p.findings.Load() }

// Update returns the updater's last answer.
func (p *Programs) Update() api.Update { return *p.update.Load() }

// ReleaseStays is false while an update is on trial, because the host may then return to a release
// that can't read the newest formats.
func (p *Programs) ReleaseStays() bool { return p.Update().Phase != api.UpdateTrial }

// senseUpdate counts an updater that doesn't answer as idle, so that it can't keep the host on.
func (p *Programs) senseUpdate(ctx context.Context, _ string, f admit.Facts) {
	ctx, cancel := context.WithTimeout(ctx, askLimit)
	defer cancel()
	if p.pollUpdate(ctx) {
		f.Describe(admit.Updating, p.Update().Busy())
	}
	f.Set(admit.UpdateTrial, !p.ReleaseStays())
}

func (p *Programs) senseInstallation(ctx context.Context, _ string, f admit.Facts) {
	ctx, cancel := context.WithTimeout(ctx, askLimit)
	defer cancel()
	disks, _ := p.services.HostDisks(ctx) // An installer that doesn't answer has installed nothing.
	for _, disk := range disks {
		switch {
		case disk.Error != "" || disk.Doing == "":
		case disk.Doing == api.DiskInstalled:
			f.Describe(admit.Installed, disk.Name)
		default:
			f.Describe(admit.Installing, disk.Name)
		}
	}
	f.Set(admit.InMemory, p.inMemory())
}

// Admit implements ops.Admit.
func (p *Programs) Admit(ctx context.Context, action string) (api.Admission, error) {
	r, claim := admit.Request{Action: admit.Action(action)}, admit.Claim{}
	if !slices.Contains(admit.OfPrograms, r.Action) {
		return api.Admission{}, api.Errorf(http.StatusNotFound, "the action %.40q isn't one of %v", action, admit.OfPrograms)
	}
	if r.Action == admit.Reboot {
		until := time.Now().Add(rebootLimit)
		claim = admit.Claim{Condition: admit.Stopping, Lasts: func() bool { return time.Now().Before(until) }}
	}
	answer, _ := p.gate.Claim(ctx, r, claim)
	return answer, nil
}

// Package power takes a host out of service: it drains the host, hands its VMs over while it is
// unfit, and powers it or the pair off for a user or for the UPS.
//
// Package admit decides whether a shutdown may begin and what it waits for, and package shutdown
// decides its steps. This package carries them out. A shutdown in progress is kept in the run
// directory, so that it survives a restart of the daemon but not a reboot.
package power

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/renameio/v2"
	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/daemon/internal/fleet"
	"github.com/duet-ft/duet/hvd/daemon/internal/journal"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/checkup"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/v020"
	"github.com/duet-ft/duet/hvd/daemon/internal/power/shutdown"
	"github.com/duet-ft/duet/hvd/daemon/internal/supervise"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/internal/vmsock"
	"github.com/duet-ft/duet/hvd/volume"
)

const (
	// shutdownFile holds a shutdown.State in the run directory.
	shutdownFile = "shutdown.json"
	// stepEvery is how often a shutdown takes a step, unless Config.Poll is shorter.
	stepEvery = 500 * time.Millisecond
	// syncLimit keeps a disk that is stuck from keeping the host on.
	syncLimit = 30 * time.Second
)

// Config is what a Service needs.
type Config struct {
	Name, HostJSON, RunDir string
	Poll, Retry            time.Duration
	Settings               func() *hostcfg.Config
	// Off switches the host off. It is nil on a computer that isn't a Duet host.
	Off func() error
	// Warn waits, within a limit, until the owner has been alerted of a shutdown for the UPS.
	Warn func(context.Context)
	// Flush saves what the other parts would lose with the power.
	Flush func()
	// Host returns the answer to a drain.
	Host func(context.Context) api.Host
	VMs  func(context.Context) ([]api.VM, error)
	NICs func() []checkup.NIC

	Fleet   Fleet
	Mirror  Mirror
	UPS     UPS
	Sensors Sensors
	Gate    *admit.Gate
	Link    *link.Link
	Report  *journal.Reporter
}

// Fleet is the VMs' processes, as in package fleet.
type Fleet interface {
	Definitions() []volume.Definition
	State(ctx context.Context, vm string) api.VM
	Command(ctx context.Context, vm, action string) error
	Collect(context.Context)
}

// Service is one host's. Its methods may be called concurrently.
type Service struct {
	cfg    Config
	wake   chan struct{} // the next step is due at once
	begun  time.Time
	health health

	mirrorParked atomic.Bool

	mu      sync.Mutex
	machine shutdown.Machine
	saved   shutdown.State
	out     shutdown.Output // of the last step
	sent    shutdown.Hold   // to the VMs' processes
	poll    upsPoll
	ups     upsState
	partner report
	heard   time.Time  // when the partner's report came
	session *time.Time // link.State.Since of the session that brought it
}

// New resumes a shutdown that is in progress, and registers the operations.
func New(cfg Config, t ops.Table) *Service {
	s := &Service{cfg: cfg, begun: time.Now(), wake: make(chan struct{}, 1)}
	// An unreadable file counts as no shutdown, and writing that state clears what is left of it.
	saved, _ := os.ReadFile(filepath.Join(cfg.RunDir, shutdownFile))
	_ = json.Unmarshal(saved, &s.machine.State)
	s.write()
	cfg.Gate.Watch(s.sense, admit.NoPowerOff, admit.ShuttingDown, admit.Parked, admit.StartDelayed,
		admit.Drained, admit.PartnerShuttingDown)
	link.Serve(cfg.Link, callReport, s.serveReport)
	link.Serve(cfg.Link, v020.CallShutDown, s.begin)
	ops.ShutDownHost.Register(t, s.ShutDownHost)
	ops.ShutDownPair.Register(t, s.ShutDownPair)
	ops.DrainHost.Register(t, s.Drain)
	ops.UndrainHost.Register(t, s.Undrain)
	return s
}

// ACPI returns Config.Off for this computer.
func ACPI() func() error {
	if _, err := os.Stat("/gokrazy/init"); err != nil || os.Getppid() != 1 {
		return nil
	}
	// The daemon feeds the watchdog until the end. The chipset's watchdog stops with the power, and
	// Linux disarms the management controller's (ipmi_watchdog.c).
	return func() error {
		synced := make(chan struct{})
		go func() {
			unix.Sync()
			close(synced)
		}()
		select {
		case <-synced:
		case <-time.After(syncLimit):
		}
		return unix.Reboot(unix.LINUX_REBOOT_CMD_POWER_OFF)
	}
}

func (s *Service) sense(_ context.Context, _ string, f admit.Facts) {
	var partner api.Partner
	s.DescribePartner(&partner)
	f.Set(admit.PartnerShuttingDown, partner.ShuttingDown != "")
	f.Set(admit.NoPowerOff, s.cfg.Off == nil)
	f.Set(admit.Drained, s.Drained())
	s.mu.Lock()
	defer s.mu.Unlock()
	f.Set(admit.ShuttingDown, s.machine.Going())
	f.Set(admit.StartDelayed, s.machine.Delayed)
	f.Set(admit.Parked, s.holdsVMs())
}

// Run watches the UPS and the host's fitness, and carries out shutdowns, until ctx ends.
func (s *Service) Run(ctx context.Context) {
	var fit, reporting sync.WaitGroup
	defer fit.Wait()
	fit.Go(func() { s.watchFitness(ctx) })
	watching, stop := context.WithCancel(ctx)
	reporting.Go(func() { s.watchUPS(watching) })
	reporting.Go(func() { s.keepReporting(watching) })
	pressed := map[string]bool{}
	for ctx.Err() == nil && !(s.step(ctx, pressed) && s.alert(ctx, pressed) && s.commit(ctx)) {
		select {
		case <-ctx.Done():
		case <-s.wake:
		case <-time.After(min(stepEvery, s.cfg.Poll)):
		}
	}
	stop()
	reporting.Wait() // The logout shows the UPS's server that this host is done.
	if ctx.Err() == nil {
		s.finish(ctx)
	}
}

func (s *Service) stepNow() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// request is the question to the admission policy for a shutdown in that state.
func request(state shutdown.State) admit.Request {
	switch {
	case state.Battery:
		return admit.Request{Action: admit.LowBattery}
	case state.Going():
		return admit.Request{Action: admit.PowerOff, Force: state.Force}
	}
	return admit.Request{Action: admit.Always}
}

// alert lets the alert of a shutdown for the UPS leave while the NUT server still waits for this
// host. It reports whether the host is still to power off, as mains may have returned meanwhile.
func (s *Service) alert(ctx context.Context, pressed map[string]bool) bool {
	if !shutdown.ByUPS(s.state().Cause()) {
		return true
	}
	s.cfg.Warn(ctx)
	return s.step(ctx, pressed)
}

// commit is the last step, and reports whether the host powers off. No job starts after it.
func (s *Service) commit(ctx context.Context) bool {
	answer, release := s.cfg.Gate.Claim(ctx, request(s.state()), admit.Claim{Condition: admit.Stopping})
	if answer.Allowed() && s.leaveMirror(ctx) {
		return true
	}
	release()
	return false
}

// step advances the shutdown, and reports whether the host may power off. pressed has the VMs whose
// power button has an event already.
func (s *Service) step(ctx context.Context, pressed map[string]bool) bool {
	s.mu.Lock()
	hold, holds, asked := s.machine.Held(), s.holdsVMs(), request(s.machine.State)
	s.mu.Unlock()
	f := shutdown.Facts{
		Told: hold, Paired: s.cfg.Link.Partner() != "", Refuge: s.cfg.Gate.Check(ctx, admit.Evacuate) == nil,
		Wait: s.cfg.Gate.Ask(ctx, asked).Waits(),
	}
	if holds {
		f.VMs, f.OnlyCopy = s.send(ctx, hold), s.cfg.Gate.Check(ctx, admit.LeaveMirror) != nil
	}
	session := s.cfg.Link.State()

	s.mu.Lock()
	// A silent process has yet to learn that the shutdown is off, so the old hold stays on record.
	if hold != (shutdown.Hold{}) || !slices.ContainsFunc(f.VMs, func(v api.VM) bool { return v.Silent }) {
		s.sent = hold
	}
	if session.Up() && !s.inSession(session) {
		s.partner.Off = false
	}
	if s.cfg.Off != nil {
		s.poll.addTo(&f)
		f.Partner = s.recent(session)
		// The partner may park and power off between two steps. Nothing is left to wait for then.
		f.Paired = f.Paired && !(s.partner.Off && s.partner.Parked)
		f.VolumeEnds = s.partner.Off && s.partner.TakesVolume && s.inSession(session)
	}
	out := s.machine.Step(time.Since(s.begun), f)
	s.out = out
	s.noteUPS()
	s.save()
	s.mu.Unlock()

	if request(out.Report.State) != asked { // The policy's answer was for another kind of shutdown.
		s.stepNow()
	}
	if out.CalledOff != "" {
		s.cfg.Report.Emit(api.EventCommand, api.ReasonShutdownCalledOff, "", "detail", out.CalledOff)
	}
	if !out.Report.Going() {
		s.parkMirror(ctx, false)
		if !out.Report.Evicts {
			clear(pressed)
		}
	}
	s.endGuests(ctx, out, pressed)
	return out.PowerOff
}

// holdsVMs reports whether a shutdown controls the VMs' processes. The caller holds the lock.
func (s *Service) holdsVMs() bool {
	return s.machine.Going() || s.machine.Delayed || s.machine.Evicts || s.sent != shutdown.Hold{}
}

// save writes the state if it has changed. The caller holds the lock, which is safe because the run
// directory is in memory.
func (s *Service) save() {
	if state := s.machine.State; state != s.saved {
		if state.Going() && !s.saved.Going() {
			s.cfg.Report.Emit(api.EventCommand, api.ReasonShutdownBegins, "", "detail", state.Cause())
		}
		s.write()
	}
}

func (s *Service) write() {
	s.saved = s.machine.State
	b, _ := json.Marshal(s.saved) // It has only booleans and a string.
	dir := s.cfg.RunDir
	err := errors.Join(renameio.WriteFile(filepath.Join(dir, shutdownFile), b, 0o600), vmsock.SaveHold(dir, vmsock.Hold(s.saved.Held())))
	if err != nil { // The shutdown goes on, since each step also sends the hold to the processes.
		s.cfg.Report.Log("the state of the shutdown isn't kept: " + err.Error())
	}
}

// eachVM calls do for all VMs concurrently, and returns the results in the order of their names.
func eachVM[T any](s *Service, do func(volume.Definition) T) []T {
	defs := s.cfg.Fleet.Definitions()
	results := make([]T, len(defs))
	var all sync.WaitGroup
	for i, def := range defs {
		all.Go(func() { results[i] = do(def) })
	}
	all.Wait()
	return results
}

// send has the VMs' processes follow hold, and returns their states after that. A process that
// isn't up reads the hold from a file when it starts.
func (s *Service) send(ctx context.Context, hold shutdown.Hold) []api.VM {
	drain := map[bool]string{false: "/undrain", true: "/drain"}[s.Drained()]
	return eachVM(s, func(def volume.Definition) api.VM {
		park := "/unpark"
		// A VM that a user is shutting down isn't parked, so that it stays off.
		if hold.Parked && s.cfg.Fleet.State(ctx, def.Name).PowerButton == nil {
			park = "/park"
		}
		err := errors.Join(s.command(ctx, def.Name, park), s.command(ctx, def.Name, drain))
		state := s.cfg.Fleet.State(ctx, def.Name)
		state.Start, state.Unprotected = (*api.Start)(def.Start), def.Unprotected
		if err != nil && !errors.Is(err, vmsock.ErrDown) {
			state.Silent, state.Live = true, false
		}
		return state
	})
}

// command sends one that a process answers at once.
func (s *Service) command(ctx context.Context, vm, action string) error {
	ctx, cancel := context.WithTimeout(ctx, fleet.AskLimit)
	defer cancel()
	return s.cfg.Fleet.Command(ctx, vm, action)
}

// endGuests carries out a step's output. A command that fails is repeated by a later step.
func (s *Service) endGuests(ctx context.Context, out shutdown.Output, pressed map[string]bool) {
	for _, vm := range eachVM(s, func(def volume.Definition) (pressed string) {
		switch vm := def.Name; {
		case slices.Contains(out.Press, vm) && s.command(ctx, vm, "/shutdown") == nil:
			return vm
		case slices.Contains(out.Cut, vm):
			_ = s.command(ctx, vm, "/park-now")
		case slices.Contains(out.Stop, vm):
			_ = s.command(ctx, vm, "/stop")
		}
		return ""
	}) {
		if vm != "" && !pressed[vm] {
			pressed[vm] = true
			s.cfg.Report.Emit(api.EventCommand, api.ReasonButtonPressed, vm)
		}
	}
}

// finish powers the host off.
func (s *Service) finish(ctx context.Context) {
	s.cfg.Fleet.Collect(ctx)
	s.cfg.Report.Emit(api.EventCommand, api.ReasonPoweredOff, "", "detail", s.state().Cause())
	last := s.report()
	last.Off, last.MirrorParked = true, s.mirrorParked.Load()
	s.exchange(ctx, last)
	s.cfg.Flush()
	for err := s.cfg.Off(); err != nil; err = s.cfg.Off() {
		line := "it can't power off, so switch it off by hand: " + api.OneLine(err.Error())
		s.cfg.Report.LogChange("power off", line)
		s.mu.Lock()
		s.out.Waits = line
		s.mu.Unlock()
		if !supervise.Sleep(ctx, s.cfg.Retry) {
			return
		}
	}
}

func (s *Service) state() shutdown.State {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.machine.State
}

// Describe adds the drain, the shutdown, the UPS and the fitness to a host's state.
func (s *Service) Describe(h *api.Host) {
	r := s.report()
	h.ShuttingDown, h.UPS, h.UPSReason = r.ShuttingDown, r.UPSLine, r.UPSReason
	fit, _ := s.Fitness()
	h.Drained, h.Unfit, h.UnfitReason = s.Drained(), fit.Why, api.Reason(fit.Reason)
}

package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/renameio/v2"
	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/fleet"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/power/shutdown"
	"github.com/duet-ft/duet/hvd/daemon/internal/supervise"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/internal/vmsock"
)

const (
	// shutdownFile keeps a shutdown.State in the run directory, for a daemon that is restarted.
	shutdownFile = "shutdown.json"
	// powerEvery is how often a shutdown takes a step, unless Options.Poll is shorter.
	powerEvery = 500 * time.Millisecond
	// flushLimit keeps a disk that is stuck from keeping the host on.
	flushLimit = 30 * time.Second
)

// power switches the host or the pair off, for a user or for the UPS. Package shutdown decides.
type power struct {
	d     *core
	off   func() error          // nil: this computer can't be powered off
	flush func()                // saves what other parts would lose with the power
	warn  func(context.Context) // waits, within a limit, until the owner knows of the shutdown
	news  chan struct{}         // the UPS's status has changed
	begun time.Time

	parked atomic.Bool // the mirror is: see leaveMirror

	mu      sync.Mutex
	machine shutdown.Machine
	saved   shutdown.State
	out     shutdown.Output // of the last step
	told    shutdown.Hold   // to the VMs' processes
	poll    upsPoll
	ups     upsState
	partner powerReport
	heard   time.Time  // when that came,
	session *time.Time // and in which session: link.State.Since
}

func newPower(d *core, flush func()) *power {
	p := &power{d: d, flush: flush, off: d.opt.PowerOff, begun: time.Now(), news: make(chan struct{}, 1)}
	if _, err := os.Stat("/gokrazy/init"); p.off == nil && err == nil && os.Getppid() == 1 {
		p.off = powerOff
	}
	// A file that can't be read is no shutdown, and saving that removes what else is left of it.
	_ = json.Unmarshal(content(filepath.Join(d.opt.RunDir, shutdownFile)), &p.machine.State)
	p.write()
	link.Serve(d.link, reportCall, p.serveReport)
	link.Serve(d.link, shutdownCall, p.begin)
	ops.ShutDownHost.Register(d.ops, p.ShutdownHost)
	ops.ShutDownPair.Register(d.ops, p.ShutdownPair)
	return p
}

// powerOff switches a Duet host off. The daemon keeps the watchdog fed until then. The chipset's
// ends with the power, and Linux disarms the management controller's (ipmi_watchdog.c).
func powerOff() error {
	synced := make(chan struct{})
	go func() {
		unix.Sync()
		close(synced)
	}()
	select {
	case <-synced:
	case <-time.After(flushLimit):
	}
	return unix.Reboot(unix.LINUX_REBOOT_CMD_POWER_OFF)
}

// run watches the UPS and carries out shutdowns, until ctx ends or the host is off.
func (p *power) run(ctx context.Context) {
	watching, stop := context.WithCancel(ctx)
	var all sync.WaitGroup
	all.Go(func() { p.watchUPS(watching) })
	all.Go(func() { p.keepReporting(watching) })
	pressed := map[string]bool{}
	for ctx.Err() == nil && !(p.step(ctx, pressed) && p.lastStep(ctx, pressed) && p.leaveMirror(ctx)) {
		select {
		case <-ctx.Done():
		case <-p.news: // after a boot, VMs are about to start
		case <-time.After(min(powerEvery, p.d.opt.Poll)):
		}
	}
	stop()
	all.Wait() // the UPS's server now knows that this host is done
	if ctx.Err() == nil {
		p.finish(ctx)
	}
}

// lastStep lets the alert of a UPS's shutdown leave while the NUT server still waits for this
// host, and reports whether the host is still to power off: mains may have returned meanwhile.
func (p *power) lastStep(ctx context.Context, pressed map[string]bool) bool {
	if !shutdown.ByUPS(p.state().Cause()) {
		return true
	}
	p.warn(ctx)
	return p.step(ctx, pressed)
}

// step takes one, and reports whether the host may power off. pressed has the VMs whose events
// tell of their power button already.
func (p *power) step(ctx context.Context, pressed map[string]bool) bool {
	p.mu.Lock()
	hold, busy := p.machine.Held(), p.busy()
	p.mu.Unlock()
	f := shutdown.Facts{Told: hold, Paired: p.d.link.Partner() != "", Refuge: p.d.noRefuge() == ""}
	if busy {
		f.VMs, f.OnlyCopy = p.tell(ctx, hold), p.d.onlyCopy(ctx) != ""
	}
	session := p.d.link.State()

	p.mu.Lock()
	if hold != (shutdown.Hold{}) || !slices.ContainsFunc(f.VMs, func(v api.VM) bool { return v.Silent }) {
		p.told = hold // else a process is still to learn that the shutdown is off
	}
	if session.Up() && !p.inSession(session) {
		p.partner.Off = false // it is back
	}
	if p.off != nil {
		p.poll.addTo(&f)
		f.Partner = p.recent(session)
		f.VolumeEnds = p.partner.Off && p.partner.TakesVolume && p.inSession(session)
	}
	out := p.machine.Step(time.Since(p.begun), f)
	p.out = out
	p.noteUPS()
	p.save()
	p.mu.Unlock()

	if out.CalledOff != "" {
		p.d.report.Emit(api.EventCommand, api.ReasonShutdownCalledOff, "", "detail", out.CalledOff)
	}
	if !out.Report.Going() {
		p.parkMirror(ctx, false)
		if !out.Report.Evicts {
			clear(pressed)
		}
	}
	p.act(ctx, out, pressed)
	return out.PowerOff
}

// busy reports whether a shutdown decides how the VMs' processes are held. With the lock held.
func (p *power) busy() bool {
	return p.machine.Going() || p.machine.Delayed || p.machine.Evicts || p.told != shutdown.Hold{}
}

// save keeps the state if it has changed. With the lock held: the run directory is in memory.
func (p *power) save() {
	if s := p.machine.State; s != p.saved {
		if s.Going() && !p.saved.Going() {
			p.d.report.Emit(api.EventCommand, api.ReasonShutdownBegins, "", "detail", s.Cause())
		}
		p.write()
	}
}

func (p *power) write() {
	p.saved = p.machine.State
	p.d.drainedToShutDown.Store(p.saved.Drained)
	b, _ := json.Marshal(p.saved) // it has only booleans and a string
	dir := p.d.opt.RunDir
	err := errors.Join(renameio.WriteFile(filepath.Join(dir, shutdownFile), b, 0o600), vmsock.SaveHold(dir, vmsock.Hold(p.saved.Held())))
	if err != nil { // processes are told at each step, too
		p.d.report.Log("the state of the shutdown isn't kept: " + err.Error())
	}
}

// tell has the VMs' processes follow hold, and returns how the VMs are after that. A process that
// isn't up reads the hold when it starts.
func (p *power) tell(ctx context.Context, hold shutdown.Hold) (vms []api.VM) {
	drain := map[bool]string{false: "/undrain", true: "/drain"}[p.d.drained()]
	var mu sync.Mutex
	p.d.fleet.Each(func(v *fleet.VM) {
		park := "/unpark"
		if hold.Parked && v.State(ctx).PowerButton == nil { // what a user is shutting down stays off
			park = "/park"
		}
		err := errors.Join(command(ctx, v, park), command(ctx, v, drain))
		state := v.State(ctx)
		def, _ := v.Definition()
		state.Start, state.Unprotected = (*api.Start)(def.Start), def.Unprotected
		if err != nil && !errors.Is(err, vmsock.ErrDown) {
			state.Silent, state.Live = true, false
		}
		mu.Lock()
		defer mu.Unlock()
		vms = append(vms, state)
	})
	slices.SortFunc(vms, func(a, b api.VM) int { return strings.Compare(a.Name, b.Name) })
	return vms
}

// command gives a VM's process one that takes no time.
func command(ctx context.Context, v *fleet.VM, action string) error {
	ctx, cancel := context.WithTimeout(ctx, fleet.AskLimit)
	defer cancel()
	reply, err := v.Socket.Do(ctx, http.MethodPost, action)
	if err == nil && reply.Status != http.StatusOK {
		return fmt.Errorf("status %d", reply.Status)
	}
	return err
}

// act ends the guests that a step names. What fails is named again, or runs into the limit.
func (p *power) act(ctx context.Context, out shutdown.Output, pressed map[string]bool) {
	var mu sync.Mutex
	p.d.fleet.Each(func(v *fleet.VM) {
		switch {
		case slices.Contains(out.Press, v.Name) && command(ctx, v, "/shutdown") == nil:
			mu.Lock()
			defer mu.Unlock()
			if !pressed[v.Name] {
				pressed[v.Name] = true
				p.d.report.Emit(api.EventCommand, api.ReasonButtonPressed, v.Name)
			}
		case slices.Contains(out.Cut, v.Name):
			_ = command(ctx, v, "/park-now")
		case slices.Contains(out.Stop, v.Name):
			_ = command(ctx, v, "/stop")
		}
	})
}

// finish powers the host off.
func (p *power) finish(ctx context.Context) {
	p.d.fleet.Collect(ctx)
	p.d.report.Emit(api.EventCommand, api.ReasonPoweredOff, "", "detail", p.state().Cause())
	last := p.report()
	last.Off, last.MirrorParked = true, p.parked.Load()
	p.exchange(ctx, last)
	p.flush()
	p.d.report.Close()
	p.d.closeAudit()
	for err := p.off(); err != nil; err = p.off() {
		line := "it can't power off, so switch it off by hand: " + api.OneLine(err.Error())
		p.d.report.LogChange("power off", line)
		p.mu.Lock()
		p.out.Waits = line
		p.mu.Unlock()
		if !supervise.Sleep(ctx, p.d.opt.Retry) {
			return
		}
	}
}

func (p *power) state() shutdown.State {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.machine.State
}

// onBattery reports whether this host is, and its partner isn't.
func (p *power) onBattery() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.out.Unfit
}

// describe adds the shutdown and the UPS to a host's state.
func (p *power) describe(h *api.Host) {
	r := p.report()
	h.ShuttingDown, h.UPS, h.UPSReason = r.ShuttingDown, r.UPSLine, r.UPSReason
}

package daemon

import (
	"context"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/define"
	"github.com/duet-ft/duet/hvd/daemon/internal/fleet"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/settings/hostset"
	"github.com/duet-ft/duet/hvd/daemon/internal/supervise"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/hostkey"
	"github.com/duet-ft/duet/hvd/internal/fitness"
)

const (
	// answerGrace lets the answer to a change leave before the change ends its connection.
	answerGrace = 500 * time.Millisecond
	// networkLimit is how long an instance waits for netcfg to take up new settings.
	networkLimit = 20 * time.Second
	// partnerLimit is how long a host on trial waits for its partner to serve; after the host's
	// start, when its ports may not forward yet, it waits networkLimit more.
	partnerLimit = 5 * time.Second
)

var errApplying = api.Refusef(http.StatusConflict, api.ReasonBusy, "the host is applying new settings: try again in a moment")

func (o Options) files() hostset.Files {
	return hostset.Files{Config: o.Config, Password: o.Password, Certificates: filepath.Join(filepath.Dir(o.Password), "ssl"), Booted: o.Certificates}
}

// applyStaged runs before an instance reads host.json, when no VM has a process. It returns the
// paths of a trial that the last process left, and that are undone now.
func (d *configurer) applyStaged(log func(line string)) (undone []string) {
	d.storeMu.Lock()
	defer d.storeMu.Unlock()
	var err error
	if d.store == nil {
		d.store, undone, err = hostset.Open(d.opt.files(), hostkey.Name(d.publicKey()))
	}
	if err == nil {
		err = d.store.Apply()
	}
	if err != nil {
		log("settings: " + err.Error())
	}
	// Until netcfg has let go of the old address, a confirmation would prove nothing.
	began := time.Now()
	for !d.networkApplied() && time.Since(began) < networkLimit {
		time.Sleep(answerGrace / 5)
	}
	if d.networkApplied() {
		began = time.Now().Add(d.opt.ConfirmWithin)
	}
	d.store.Begin(began)
	d.publish()
	return undone
}

// networkApplied reports whether netcfg runs with what host.json says now, or hasn't started.
func (d *configurer) networkApplied() bool {
	applied, err := os.ReadFile(filepath.Join(d.opt.Services, hostcfg.NetworkFile))
	wanted, read := hostcfg.NetworkID(d.opt.Config)
	return err != nil || !read || string(applied) == wanted
}

// publish copies what others read without the store's lock, which is held while the disk is
// written.
func (d *configurer) publish() {
	var lines []string
	if staged := d.store.Staged; len(staged) > 0 {
		lines = append(lines, "changes of "+strings.Join(staged.Paths(), ", ")+" apply from the next restart on: duet host restart")
	}
	if d.store.OnTrial() {
		lines = append(lines, "changes of "+strings.Join(d.store.Old.Paths(), ", ")+" are undone unless they are confirmed: duet host confirm")
	}
	if d.store.Missed {
		lines = append(lines, "the partner's change of the volume was undone on this host: set it here again, by duet host set")
	}
	d.unfinished.Store(&lines)
	d.trial.Store(d.store.OnTrial())
	d.passwordChosen.Store(d.store.Chosen)
}

func (d *core) onTrial() bool { return d.trial.Load() }

// restartSoon has another instance take this one's place, unless a VM has come meanwhile.
func (d *configurer) restartSoon() {
	if !d.restartWanted.Swap(true) {
		d.restart <- struct{}{}
	}
}

func (d *configurer) restarting() bool { return d.restartWanted.Load() }

// partnerServes reports whether VMs can do without a host that is on trial.
func partnerServes(session link.State) bool {
	p := session.Partner
	if !session.Up() || p == nil || fitness.CutOff(api.Reason(session.Fitness.Reason)) {
		return false
	}
	return !slices.ContainsFunc(p.VMs, func(c api.Copy) bool {
		held := p.Drained || c.ErrorReason == api.ReasonSettingsUnconfirmed || c.ErrorReason == pair.ReasonVolumeLost
		return held && !c.Live && c.Owner != api.OwnerNobody
	})
}

// neededByVMs reports whether VMs should run, and this host could run them with its settings before
// the trial. Those that were shut down with the whole pair wait, so that its hosts can start at a
// new site one after the other: they count only once the partner has gone again.
func (d *configurer) neededByVMs(ctx context.Context, partnerLeft bool) bool {
	if d.drained() || !withStore(d, func(s *hostset.Store) bool { return s.Worked }) {
		return false
	}
	v, err := d.volume.Volume()
	if err != nil {
		p := d.link.State().Partner
		return p != nil && slices.ContainsFunc(p.VMs, func(c api.Copy) bool { return c.Live })
	}
	ctx, cancel := context.WithTimeout(ctx, partnerLimit)
	defer cancel()
	return slices.ContainsFunc(d.fleet.List(), func(vm *fleet.VM) bool {
		def, _ := vm.Definition()
		block, err := define.Block(ctx, v, def)
		return err == nil && !block.Off() && (partnerLeft || !block.Parked())
	})
}

// keepSettings ends a trial whose time is over or that keeps VMs down, and ends the instance when it
// is to restart.
func (d *configurer) keepSettings(ctx context.Context, end func()) {
	tick := time.NewTicker(min(time.Second, d.opt.Poll))
	defer tick.Stop()
	for served, met := time.Now().Add(networkLimit), false; ; {
		select {
		case <-ctx.Done():
			return
		case <-d.restart:
			if supervise.Sleep(ctx, answerGrace); d.vacant(ctx) {
				end()
				return
			}
			d.restartWanted.Store(false) // the change stays staged
		case <-tick.C:
		}
		session := d.link.State()
		if met = met || session.Up(); partnerServes(session) {
			served = time.Now()
		}
		switch {
		case !d.onTrial():
		case withStore(d, func(s *hostset.Store) bool { return s.Expired(time.Now()) }),
			time.Since(served) > partnerLimit && !d.restarting() && d.neededByVMs(ctx, met && !session.Up()):
			if err := d.undo(); err != nil {
				d.report.LogChange("settings", api.OneLine(err.Error()))
			}
		case withStore(d, func(s *hostset.Store) bool { return s.Adopted }):
			_ = d.confirm() // refused until the host has the volume, which is all that the partner's change needs
		}
	}
}

// awaitSession gives the partner time to reconnect after the restart that began a volume's trial.
// If the trial were confirmed first, a VM could start here before the partner has followed, and
// its secondary would keep the partner on the old volume.
func (d *configurer) awaitSession(ctx context.Context) {
	if !withStore(d, func(s *hostset.Store) bool { return s.Worked && s.Old.Has("volume") }) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, partnerLimit)
	defer cancel()
	for !d.link.State().Up() && supervise.Sleep(ctx, answerGrace/10) {
	}
}

// confirm keeps the change on trial, if the host has what it needs.
func (d *configurer) confirm() error {
	return withStore(d, func(s *hostset.Store) error {
		line := d.volume.State().Line
		switch outdated := outdatedCopy(d.ledger.Verdict().Outdated); {
		case d.restarting() || s.Expired(time.Now()):
			return errApplying
		case !s.OnTrial() && len(s.Staged) > 0:
			return api.Refusef(http.StatusConflict, api.ReasonRestartFirst, "the change applies from the host's next restart on: confirm it then")
		case !s.OnTrial() && len(s.Undone) > 0:
			return api.Refusef(http.StatusConflict, api.ReasonSettingsUndone, "%s", s.Describe(nil, time.Now()).Undone)
		case !s.OnTrial(): // a confirmation may be repeated
			return nil
		case s.NeedsVolume && line != "ok":
			return api.Refusef(http.StatusConflict, api.ReasonBusy, "with the new settings the host has %s", line)
		case s.Worked && !s.Adopted && s.Old.Has("volume") && outdated != nil:
			return outdated
		}
		defer d.volume.Wake() // the VMs get their processes
		return s.Confirm(time.Now())
	})
}

// confirmForStart ends a trial for a forced start while the partner is gone. The request shows that
// users reach the host, and confirm checks the volume.
func (d *configurer) confirmForStart() error {
	if d.link.State().Up() {
		return api.Refusef(http.StatusServiceUnavailable, api.ReasonSettingsUnconfirmed, "%s: duet host confirm %s", fleet.Unconfirmed, d.name)
	}
	return d.confirm()
}

// undo goes back to the settings before the trial, or drops those that would go on trial.
func (d *configurer) undo() error {
	return withStore(d, func(s *hostset.Store) error {
		if d.restarting() {
			return errApplying
		}
		paths, err := s.Undo()
		if len(paths) > 0 {
			d.reportUndone(paths)
			d.restartSoon()
		}
		return err
	})
}

func (d *configurer) reportUndone(paths []string) {
	if len(paths) > 0 {
		d.report.Emit(api.EventCommand, api.ReasonSettingsUndone, "", "settings", strings.Join(paths, ", "))
	}
}

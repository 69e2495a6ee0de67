package daemon

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/service"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/checkup"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/settings/hostset"
	"github.com/duet-ft/duet/hvd/daemon/internal/storage/continuity"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/volume"
)

// The calls between the hosts about settings.
const (
	callShared = "shared settings"
	callRename = "rename partner"
)

// probeLimit bounds a look at whether the volume or the partner can be reached.
const probeLimit = 20 * time.Second

func invalid(err error) error { return api.Errorf(http.StatusBadRequest, "%v", err) }

// configurer changes the host's settings, and keeps those of the pair alike on both hosts.
type configurer struct {
	*core
	sharing *sharing
	pairer  *pairer
	facts   func() checkup.Facts
	reloads map[string]func() // by the part of the settings that has changed

	restart       chan struct{} // see restartSoon
	restartWanted atomic.Bool
	visiting      sync.Mutex // see visit
	mirroring     sync.Mutex // see alone

	differences atomic.Pointer[[]string] // see compare
}

func (d *configurer) register() {
	ops.RegisterSettings(d.ops, d.configureHere)
	ops.DiscoverUnits.Register(d.ops, d.DiscoverUnits)
	ops.CheckUnit.Register(d.ops, d.CheckUnit)
	ops.FormatUnit.Register(d.ops, d.FormatUnit)
	d.registerMirror()
	link.Serve(d.link, callShared, func(ctx context.Context, theirs map[string]hostset.Entry) (sharedReply, error) {
		reply := sharedReply{Note: d.adoptShared(ctx, theirs)}
		reply.Entries = d.sharedEntries()
		return reply, nil
	})
	link.Serve(d.link, callImpose, d.impose)
	link.Serve(d.link, callProfile, func(_ context.Context, offer bool) (hostset.Profile, error) { return d.profile(offer), nil })
	d.pairer.markNew = func() error { return withStore(d, (*hostset.Store).MarkNew) }
	link.Serve(d.link, callRename, func(_ context.Context, name string) (struct{}, error) {
		err := d.pairer.renamePeer(name)
		if err == nil { // adopting it ends the session that carries the answer
			time.AfterFunc(answerGrace, func() { d.pairer.adopt(true) })
		}
		return struct{}{}, err
	})
}

// reachPartner tries the partner's API over the management network. The direct cable carries a
// confirmation also to a host that is cut off.
func (d *configurer) reachPartner(ctx context.Context) error {
	theirs, err := ops.GetSettings.From(d.ops)(ctx, d.link.Partner())
	if err != nil {
		return err
	}
	key, _ := hex.DecodeString(d.peerKey()) // hostcfg has checked it
	fingerprint := api.Fingerprint(key)
	ctx, cancel := context.WithTimeout(ctx, probeLimit)
	defer cancel()
	for _, address := range theirs.Addresses {
		c := api.Dial(api.Config{Address: address, Fingerprint: fingerprint})
		_, err := c.Host(ctx)
		c.Close()
		if refused := (*api.Error)(nil); err == nil || errors.As(err, &refused) {
			return nil
		}
	}
	return api.Refusef(http.StatusConflict, api.ReasonBusy, "host %s doesn't reach host %s over the network (at %s): confirm the change at that host, if you reach it",
		d.name, theirs.Host, cmp.Or(strings.Join(theirs.Addresses, ", "), "no address"))
}

func (d *configurer) configureHere(ctx context.Context, r ops.SettingsRequest) (api.Settings, error) {
	var err error
	switch r.Action {
	case "get":
	case "patch":
		return d.patchSettings(ctx, r)
	case "confirm":
		d.awaitSession(ctx)
		if err = d.sharing.mayConfirm(ctx); err != nil {
			break
		}
		if err = d.confirm(); err == nil {
			return d.described(nil, d.shareNow(ctx)), nil
		}
	case "undo":
		err = d.undo()
	case "restart":
		err = d.restartWithStaged(ctx)
	default:
		err = api.Errorf(http.StatusNotImplemented, "settings: no action %.40q", r.Action)
	}
	if err != nil {
		return api.Settings{}, err
	}
	return d.described(nil, ""), nil
}

// withStore runs do with the store locked.
func withStore[T any](d *configurer, do func(s *hostset.Store) T) T {
	d.storeMu.Lock()
	defer d.storeMu.Unlock()
	defer d.publish()
	return do(d.store)
}

// described tells the settings; with a plan, as they are after it.
func (d *configurer) described(p *hostset.Plan, note string) api.Settings {
	out := withStore(d, func(s *hostset.Store) api.Settings { return s.Describe(p, time.Now()) })
	out.Host, out.Ports, out.Addresses, out.Note = d.name, d.ports(), append([]string{}, d.opt.Addresses()...), note
	if d.restarting() {
		appliesNow(&out)
	}
	return out
}

// appliesNow corrects a description for a host that applies its staged settings without a restart.
func appliesNow(s *api.Settings) {
	if s.Restart = nil; s.Unconfirmed != nil {
		s.Unconfirmed.SecondsLeft = new(int(api.ConfirmWithin.Seconds()))
	}
}

func (d *configurer) ports() []api.NetworkPort {
	ports := []api.NetworkPort{}
	for _, n := range d.facts().NICs {
		ports = append(ports, api.NetworkPort{Name: n.Name, MAC: n.MAC, Carrier: n.Carrier, Use: n.Use})
	}
	return ports
}

func (d *configurer) checkFacts() hostset.Facts {
	f := hostset.Facts{Now: time.Now(), Ports: d.ports()}
	if peer := d.config().Peer; peer != nil { // also of a partner that is off
		f.Taken = hostcfg.PartnerStation(d.opt.Config, peer).Addresses
	}
	return f
}

// vacant reports whether no VM runs on this host, has a replica here, or needs its disk.
func (d *core) vacant(ctx context.Context) bool {
	for _, v := range d.fleet.List() {
		if v.State(ctx).Here() != api.HereNothing {
			return false
		}
	}
	return d.onlyCopy(ctx) == ""
}

func (d *configurer) patchSettings(ctx context.Context, r ops.SettingsRequest) (api.Settings, error) {
	facts, vacant := d.checkFacts(), d.vacant(ctx)
	var p hostset.Plan
	plan := func(s *hostset.Store) error {
		if d.restarting() {
			return errApplying
		}
		var err error
		p, err = s.Plan(r.Patch, facts)
		if errors.Is(err, hostset.ErrOnTrial) {
			return api.Refusef(http.StatusConflict, api.ReasonBusy, "%v", err)
		}
		if err != nil {
			return invalid(err)
		}
		return nil
	}
	if err := withStore(d, plan); err != nil {
		return api.Settings{}, err
	}
	volumeNote, err := d.probe(ctx, p, vacant, r.Alone)
	if err != nil {
		return api.Settings{}, err
	}
	if r.DryRun {
		out := d.described(&p, "")
		out.VolumeNote = volumeNote
		if vacant && p.Stages() {
			appliesNow(&out)
		}
		return out, nil
	}
	tellName := func(name string) (err error) {
		if p.Changed.Has("name") && d.link.Partner() != "" {
			_, err = link.Call[struct{}](ctx, d.link, callRename, name)
		}
		return err
	}
	if err := tellName(p.Next.Text("name")); err != nil {
		return api.Settings{}, err
	}
	terms := hostset.Terms{Alone: r.Alone, NeedsVolume: p.Next.Has("volume") && (p.Staged.Has("volume") || d.volume.State().Line == "ok")}
	terms.Worked = d.link.State().Up() && d.volume.State().Line == "ok"
	if err := withStore(d, func(s *hostset.Store) error {
		if err := plan(s); err != nil { // again: the probe ran without the lock
			return err
		}
		err := errors.Join(s.Meet(d.peerKey()), s.Commit(p, terms, facts.Now))
		if err == nil {
			d.changed(p.Changed)
		}
		return err
	}); err != nil {
		return api.Settings{}, errors.Join(err, tellName(d.name))
	}
	note := ""
	if p.Given.Has(hostset.Shared...) && !r.Alone && !p.Changed.Has("name") {
		note = d.shareNow(ctx)
	}
	problem, _ := d.problems()
	damaged := strings.HasPrefix(problem, "host.json") && len(p.Changed) > 0
	if damaged {
		note = "host.json was damaged. It is kept as host.json.damaged: set again what else it had"
	}
	if vacant && (p.Stages() || damaged) {
		d.restartSoon()
	}
	out := d.described(nil, note)
	out.Changed, out.VolumeNote = p.Changed.Paths(), volumeNote
	return out, nil
}

// mayChange refuses a change that the state of the pair rules out.
func (d *configurer) mayChange(ctx context.Context, p hostset.Plan, cfg *hostcfg.Config, vacant bool) error {
	renamed := p.Changed.Has("name")
	switch {
	case (p.Stages() || p.Changed.Has("ups")) && d.updateOnTrial(ctx): // the release before may know neither
		return api.Refusef(http.StatusConflict, api.ReasonBusy, "an update of this host is on trial: try again when that is over")
	case p.Changed["backup.no_verify"] == "true" && d.partnerAbilities().Definitions == 0: // both came with one release
		return api.Refusef(http.StatusConflict, api.ReasonOlderPartner, "backup.no_verify needs both hosts updated, and no update on trial")
	case p.Changed.Has("mirror") && cfg.Mirror != nil: // one that isn't the volume may be removed
		return invalid(errors.New("mirror is set by duet volume mirror and duet volume witness, or adopted by duet volume use mirror"))
	case renamed && d.config().Volume.IsMirror() && d.sharing.partnerRuns() != nil:
		return api.Refusef(http.StatusConflict, api.ReasonBusy, "the mirror restarts on both hosts for a new name: shut all VMs down first")
	case renamed && (!vacant || len(d.fleet.List()) > 0 && !d.drained()):
		return api.Refusef(http.StatusConflict, api.ReasonBusy, "VMs know their hosts by name, so they must leave before it changes: duet host drain %s", d.name)
	case p.Changed.Has(hostset.Proxy) && p.Next.Has(hostset.Proxy) && d.partnerAbilities().Definitions == 0:
		return api.Refusef(http.StatusConflict, api.ReasonOlderPartner, "proxy needs both hosts updated, and no update on trial")
	}
	return nil
}

// probe refuses a change that is well formed, and can be seen not to work. note is what the user
// should know of the volume that it leads to.
func (d *configurer) probe(ctx context.Context, p hostset.Plan, vacant, alone bool) (note string, err error) {
	cfg, err := p.Next.Config()
	if err == nil {
		err = d.mayChange(ctx, p, cfg, vacant)
	}
	switch {
	case err != nil:
		return "", err
	case cfg.Volume == nil || !p.Changed.Has("volume") && !(p.Changed.Has("name") && d.volume.State().Line == "ok"):
		return "", nil
	case p.Staged.HasNetwork(): // the way to the volume may not be there yet: the trial will tell
		return "", nil
	}
	ctx, cancel := context.WithTimeout(ctx, probeLimit)
	defer cancel()
	err = d.visit(ctx, cfg.Volume, cfg.Name, func(b volume.Blocks) error {
		v, err := volume.Open(ctx, b)
		if errors.Is(err, volume.ErrNotDuet) {
			return fmt.Errorf("%w: duet volume format does that, if it's empty", err)
		}
		if err != nil {
			return err
		}
		if name := d.refusedName(ctx, b, p.Live.Has("volume") && d.config().Volume != nil && !alone); name != "" {
			return fmt.Errorf("the target refuses this CHAP secret for %s, and both hosts need the same one", name)
		}
		if was, now := d.config().Volume, cfg.Volume; was != nil && was.Portal == now.Portal && was.Target == now.Target && was.LUN == now.LUN {
			return nil // the same unit, also if it is too full for a nonce
		}
		var verdict continuity.Verdict
		if verdict, note, err = d.preview(ctx, v, cfg.Volume); err != nil {
			return err
		}
		return d.sharing.mayUse(ctx, v, verdict)
	})
	if err != nil {
		return "", api.Refusef(http.StatusConflict, api.ReasonInvalid, "nothing is changed, as the host couldn't use the volume: %v", err)
	}
	return note, nil
}

func (d *configurer) updateOnTrial(ctx context.Context) bool {
	host := service.Dial(d.opt.Services)
	defer host.Close()
	u, err := host.Update(ctx)
	return err == nil && u.Phase == api.UpdateTrial
}

// changed makes the live settings count. The store is locked.
func (d *configurer) changed(diff hostset.Values) {
	if len(diff) == 0 {
		return
	}
	d.report.Emit(api.EventCommand, api.ReasonSettingsChanged, "", "settings", strings.Join(diff.Paths(), ", "))
	if err := errors.Join(d.reload(), d.loadCredentials(d.opt, d.config(), d.report.Log)); err != nil {
		d.report.Log(err.Error())
	}
	for part, reload := range d.reloads {
		if diff.Has(part) {
			reload()
		}
	}
	d.volume.Wake()
}

// restartWithStaged applies the staged settings: at once if no VM is here, else by the restart that
// has the VMs leave first.
func (d *configurer) restartWithStaged(ctx context.Context) error {
	if withStore(d, func(s *hostset.Store) bool { return len(s.Staged) > 0 }) && d.vacant(ctx) {
		d.restartSoon()
		return nil
	}
	if d.onTrial() {
		return api.Refusef(http.StatusConflict, api.ReasonBusy, "%v", hostset.ErrOnTrial)
	}
	host := service.Dial(d.opt.Services)
	defer host.Close()
	_, err := host.Restart(ctx, false)
	return err
}

// shownPassword is the password for the console: only one that the host has made itself.
func (d *core) shownPassword() string {
	if d.passwordChosen.Load() {
		return ""
	}
	return d.password()
}

// settingsWarnings tell of changes that aren't complete.
func (d *core) settingsWarnings() []string { return slices.Clone(*d.unfinished.Load()) }

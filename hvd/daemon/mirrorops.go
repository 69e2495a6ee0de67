package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/settings/hostset"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/internal/mirror"
	"github.com/duet-ft/duet/hvd/internal/witness"
	"github.com/duet-ft/duet/hvd/volume"
)

// The calls between the hosts that set a mirror up.
const (
	callDisks  = "local disks"
	callFormat = "format mirror disk"
	callCare   = "mirror care" // it does nothing, and release 0.3.0 doesn't know it
)

var errNoMirror = conflictf(api.ReasonNoMirror, "this pair has no mirror: duet volume mirror creates one")

// volumeTail is how much of its end must be zeros for volume.Format to take a volume.
const volumeTail = 2 << 20

// formatOrder makes a disk one half of a new mirror.
type formatOrder struct {
	Disk  api.MirrorChoice `json:"disk"`
	Spec  mirror.Spec      `json:"spec"`
	First bool             `json:"first,omitempty"`
}

func conflictf(why api.Reason, format string, args ...any) error {
	return api.Refusef(http.StatusConflict, why, format, args...)
}

func (d *configurer) registerMirror() {
	ops.ListLocalDisks.Register(d.ops, d.LocalDisks)
	ops.CreateMirror.Register(d.ops, d.CreateMirror)
	ops.SetWitness.Register(d.ops, d.SetWitness)
	ops.ReplaceMirrorDisk.Register(d.ops, d.ReplaceMirrorDisk)
	ops.AdoptMirror.Register(d.ops, d.AdoptMirror)
	ops.ExportDisk.Register(d.ops, d.exportDisk)
	d.registerForce()
	ops.LeaveMirror.Register(d.ops, d.LeaveMirror)
	ops.ScrubMirror.Register(d.ops, func(ctx context.Context) (api.Mirror, error) {
		return d.onMirror(ctx, func() error { return refusal(api.ReasonConflict, d.mirror().Scrub(ctx)) })
	})
	ops.ZeroUnreadable.Register(d.ops, func(ctx context.Context, _ string) (api.Mirror, error) {
		return d.onMirror(ctx, func() error { return refusal(api.ReasonConflict, d.mirror().ZeroUnreadable(ctx)) })
	})
	ops.UseOlderCopy.Register(d.ops, func(ctx context.Context, _ string) (api.Mirror, error) {
		return d.withPartner(ctx, "use an older copy", func() error { return d.mirror().UseOlderCopy(ctx) })
	})
	ops.GrowMirror.Register(d.ops, func(ctx context.Context, g api.MirrorGrowth) (api.Mirror, error) {
		return d.withPartner(ctx, "grow the mirror", func() error { return d.mirror().Grow(ctx, g.Bytes) })
	})
	ops.KeepCopy.Register(d.ops, func(ctx context.Context, k api.MirrorKeep) (api.Mirror, error) {
		host, err := d.mirrorHost(k.Host)
		if err != nil {
			return api.Mirror{}, err
		}
		return d.withPartner(ctx, "keep one copy", func() error { return d.mirror().Keep(ctx, host) })
	})
	link.Serve(d.link, callCare, func(context.Context, struct{}) (struct{}, error) { return struct{}{}, nil })
	link.Serve(d.link, callDisks, func(context.Context, struct{}) ([]api.LocalDisk, error) { return d.ownDisks() })
	link.Serve(d.link, callFormat, func(_ context.Context, o formatOrder) (struct{}, error) {
		return struct{}{}, d.alone(func() error {
			if err := d.mayCreate(); err != nil {
				return err
			}
			return d.formatDisk(o)
		})
	})
}

// refusal gives an error of the mirror's process or of a disk a reason.
func refusal(why api.Reason, err error) error {
	if err == nil {
		return nil
	}
	return conflictf(why, "%v", err)
}

// alone runs do unless another change of the mirror is under way on this host.
func (d *configurer) alone(do func() error) error {
	if !d.mirroring.TryLock() {
		return conflictf(api.ReasonBusy, "another change of the mirror is under way")
	}
	defer d.mirroring.Unlock()
	return do()
}

// onMirror changes the mirror that there is, and returns its state after that.
func (d *configurer) onMirror(ctx context.Context, do func() error) (api.Mirror, error) {
	err := d.alone(func() error {
		if d.config().Mirror == nil {
			return errNoMirror
		}
		return do()
	})
	if err != nil {
		return api.Mirror{}, err
	}
	return *cmp.Or(d.mirrorStatus(ctx), &api.Mirror{}), nil
}

// withPartner is onMirror for a request to the mirror's process in which the partner takes part.
func (d *configurer) withPartner(ctx context.Context, what string, do func() error) (api.Mirror, error) {
	return d.onMirror(ctx, func() error {
		if err := d.partnerCan(ctx, what); err != nil {
			return err
		}
		return refusal(api.ReasonConflict, do())
	})
}

// partnerCan refuses what needs a partner that is up, and newer than release 0.3.0.
func (d *core) partnerCan(ctx context.Context, what string) error {
	switch _, err := link.Call[struct{}](ctx, d.link, callCare, struct{}{}); {
	case unknownCall(err):
		return olderPartner(d.link.Partner(), what)
	case err != nil:
		return conflictf(api.ReasonPartnerDown, "the other host is needed to %s: %v", what, err)
	}
	return nil
}

func olderPartner(host, what string) error {
	return conflictf(api.ReasonOlderPartner, "host %s has an older release, which can't %s: update it first", host, what)
}

func (d *core) ownDisks() ([]api.LocalDisk, error) {
	list, err := d.opt.Disks.List()
	for i := range list {
		list[i].Host = d.name
	}
	return list, err
}

// LocalDisks implements ops.ListLocalDisks.
func (d *core) LocalDisks(ctx context.Context) ([]api.LocalDisk, error) {
	list, err := d.ownDisks()
	theirs, _ := link.Call[[]api.LocalDisk](ctx, d.link, callDisks, struct{}{}) // it may be off, or older
	list = append(list, theirs...)
	slices.SortStableFunc(list, func(a, b api.LocalDisk) int { return strings.Compare(a.Host, b.Host) })
	return list, err
}

// choose returns the disk that a user has named, unless it must not be erased.
func choose(list []api.LocalDisk, host string, c api.MirrorChoice) (api.LocalDisk, error) {
	i := slices.IndexFunc(list, func(d api.LocalDisk) bool { return d.Host == host && d.Device == strings.TrimSpace(c.Device) })
	switch {
	case i < 0:
		return api.LocalDisk{}, api.Errorf(http.StatusNotFound, "host %s has no disk %.80q: duet volume disks lists them", host, c.Device)
	case list[i].Boot:
		return list[i], conflictf(api.ReasonBootDisk, "host %s runs from %s, so that disk is never erased", host, list[i].Device)
	case list[i].Holds != "" && !c.Erase:
		return list[i], conflictf(api.ReasonHoldsData, "%s of host %s holds %s, which would be erased", list[i].Device, host, list[i].Holds)
	}
	return list[i], nil
}

func (d *core) chooseOwn(c api.MirrorChoice) (api.LocalDisk, error) {
	list, err := d.ownDisks()
	if err != nil {
		return api.LocalDisk{}, err
	}
	return choose(list, d.name, c)
}

// formatDisk first ends the process of a mirror that was just removed, which may hold the disk and
// would take the new one's logins.
func (d *configurer) formatDisk(o formatOrder) error {
	d.mirrorProcess.follow(d.core)
	chosen, err := d.chooseOwn(o.Disk)
	if err != nil {
		return err
	}
	disk, err := d.opt.Disks.Open(chosen.Device)
	if err != nil {
		return refusal(api.ReasonDiskRefused, err)
	}
	if o.First {
		err = cmp.Or(disk.Zero(mirror.DataOffset+o.Spec.Bytes-volumeTail, volumeTail), disk.Flush())
	}
	if err == nil {
		err = mirror.Format(disk, o.Spec, o.First)
	}
	return refusal(api.ReasonDiskRefused, errors.Join(err, disk.Close()))
}

// mayCreate says why this host can't begin a mirror. The release before an update on trial
// couldn't read the settings.
func (d *configurer) mayCreate() error {
	switch session := d.link.State(); {
	case d.config().Mirror != nil:
		return conflictf(api.ReasonExists, "host %s has a mirror already: duet volume replace changes a disk", d.name)
	case d.link.Partner() == "":
		return conflictf(api.ReasonNoPartner, "a mirror needs two hosts: pair them first")
	case !session.Up() || session.Partner == nil:
		return conflictf(api.ReasonPartnerDown, "a mirror needs both hosts, and host %s doesn't answer", d.link.Partner())
	case !d.releaseStays() || !session.Partner.Mirrors:
		return conflictf(api.ReasonOlderPartner, "a mirror needs both hosts updated, and no update on trial")
	case d.onTrial():
		return conflictf(api.ReasonBusy, "%v", hostset.ErrOnTrial)
	}
	return nil
}

// CreateMirror implements ops.CreateMirror. It writes nothing until all that was chosen is checked.
func (d *configurer) CreateMirror(ctx context.Context, s api.MirrorSetup) (api.Mirror, error) {
	err := d.alone(func() error {
		own, theirs, err := d.planMirror(ctx, s)
		if err != nil {
			return err
		}
		settings, err := d.prepareWitness(ctx, own.Spec.Volume, s.Witness, s.EraseWitness)
		if err != nil {
			return err
		}
		if _, err := link.Call[struct{}](ctx, d.link, callFormat, theirs); err != nil {
			return err
		}
		if err := d.formatDisk(own); err != nil {
			return err
		}
		return d.beginMirror(ctx, settings, func(ctx context.Context) error {
			return d.visit(ctx, d.config().MirrorVolume(), d.name, func(b volume.Blocks) error { return volume.Format(ctx, b) })
		})
	})
	if err != nil {
		return api.Mirror{}, err
	}
	return d.onMirror(ctx, func() error { return nil })
}

func (d *configurer) planMirror(ctx context.Context, s api.MirrorSetup) (own, theirs formatOrder, err error) {
	if err := d.mayCreate(); err != nil {
		return own, theirs, err
	}
	if d.updateOnTrial(ctx) {
		return own, theirs, conflictf(api.ReasonOlderPartner, "an update of this host is on trial: try again when that is over")
	}
	list, err := d.LocalDisks(ctx)
	if err != nil {
		return own, theirs, err
	}
	var disks [2]api.LocalDisk
	orders := [2]*formatOrder{&own, &theirs}
	for k, host := range []string{d.name, d.link.Partner()} {
		i := slices.IndexFunc(s.Disks, func(c api.MirrorChoice) bool { return strings.EqualFold(strings.TrimSpace(c.Host), host) })
		if i < 0 || len(s.Disks) != 2 {
			return own, theirs, invalid(fmt.Errorf("disks must name one disk of host %s and one of host %s", d.name, d.link.Partner()))
		}
		orders[k].Disk = s.Disks[i]
		if disks[k], err = choose(list, host, s.Disks[i]); err != nil {
			if disks[k].Mirror != nil && !disks[k].Boot {
				err = conflictf(api.ReasonHoldsData, "%v: duet volume use mirror adopts it with its data instead", err)
			}
			return own, theirs, err
		}
	}
	if s.Bytes != 0 && s.Bytes < volume.MinBytes { // formatting would fail only when the disks are erased
		return own, theirs, invalid(fmt.Errorf("a volume needs at least %d MiB", volume.MinBytes>>20))
	}
	own.Spec, err = mirror.Plan(disks[0], disks[1], s.Bytes)
	if present, unknown := d.volume.Blocks(); unknown == nil { // a move needs equal block sizes
		_, size := present.Capacity()
		own.Spec.BlockSize = max(own.Spec.BlockSize, size)
	}
	own.First, theirs.Spec = true, own.Spec
	return own, theirs, refusal(api.ReasonDiskRefused, err)
}

// lacksVolume reports whether a new mirror is to become the volume. A DHCP server's offer that
// nobody has formatted doesn't count.
func (d *core) lacksVolume() bool {
	cfg, partner := d.config(), d.link.State().Partner
	return (cfg.Volume == nil || cfg.Offered && d.volume.State().ID == "") && (partner == nil || partner.Volume == "")
}

// beginMirror has both hosts run a mirror. If they lack a volume, it is prepared and becomes that.
func (d *configurer) beginMirror(ctx context.Context, settings *hostcfg.Mirror, prepare func(context.Context) error) error {
	if err := d.imposeOnBoth(ctx, imposing("mirror", settings)); err != nil {
		return err
	}
	d.mirrorProcess.follow(d.core)
	if !d.lacksVolume() {
		return nil
	}
	err := prepare(ctx)
	if err == nil {
		err = d.useVolume(ctx, d.config().MirrorVolume())
	}
	if err != nil { // without the mirror it can be tried again
		err = errors.Join(err, d.imposeOnBoth(context.WithoutCancel(ctx), imposing("mirror", nil)))
	}
	return err
}

// prepareWitness returns the settings of the mirror id with that witness, which is ready to vote.
func (d *configurer) prepareWitness(ctx context.Context, id mirror.ID, w *api.WitnessChoice, erase bool) (*hostcfg.Mirror, error) {
	facts, m := d.checkFacts(), &hostcfg.Mirror{ID: id.String()}
	if w != nil {
		if m.Witness = (&hostcfg.Witness{LUN: (*hostcfg.Volume)(w.LUN), Address: w.Address, Code: w.Code}); *w == (api.WitnessChoice{}) {
			return nil, invalid(errors.New("witness is empty: give lun, or address and code, or leave it out"))
		}
	}
	var cfg *hostcfg.Config
	if err := withStore(d, func(s *hostset.Store) error {
		values, err := s.Replaced("mirror", m, facts)
		if err == nil {
			cfg, err = values.Config()
		}
		return err
	}); err != nil {
		return nil, invalid(err)
	}
	if w == nil {
		return cfg.Mirror, nil
	}
	ctx, cancel := context.WithTimeout(ctx, probeLimit)
	defer cancel()
	switch err := witness.Prepare(ctx, *cfg.Mirror.Witness, d.name, id, erase); {
	case errors.Is(err, witness.ErrHoldsData):
		return nil, refusal(api.ReasonWitnessHoldsData, err)
	case err != nil:
		return nil, conflictf(api.ReasonWitnessDown, "the witness can't be used: %v", err)
	}
	return cfg.Mirror, nil
}

// SetWitness implements ops.SetWitness. A partner that is off adopts the setting when it is back.
func (d *configurer) SetWitness(ctx context.Context, c api.MirrorWitnessChange) (api.Mirror, error) {
	return d.onMirror(ctx, func() error {
		id, err := mirror.ParseID(d.config().Mirror.ID)
		if err != nil {
			return err
		}
		settings, err := d.prepareWitness(ctx, id, c.Witness, c.Erase)
		if err != nil {
			return err
		}
		return d.imposeOnBoth(ctx, imposing("mirror", settings))
	})
}

// ReplaceMirrorDisk implements ops.ReplaceMirrorDisk.
func (d *configurer) ReplaceMirrorDisk(ctx context.Context, _ string, c api.MirrorChoice) (api.Mirror, error) {
	return d.onMirror(ctx, func() error {
		if c.Host != "" && !strings.EqualFold(strings.TrimSpace(c.Host), d.name) {
			return invalid(fmt.Errorf("the body names host %.63q, and the request is for host %s: add ?host=", c.Host, d.name))
		}
		disk, err := d.chooseOwn(c)
		if err != nil {
			return err
		}
		if m := d.mirrorStatus(ctx); m != nil && m.State == api.MirrorConflict && m.Leader == d.name && d.onlyCopy(ctx) != "" {
			return conflictf(api.ReasonNotStopped, "VMs may be using the disk of host %s: shut all of them down first", d.name)
		}
		return refusal(api.ReasonDiskRefused, d.mirror().Replace(ctx, disk.Device))
	})
}

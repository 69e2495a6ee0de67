package mirrorctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/storage"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/internal/mirror"
	"github.com/duet-ft/duet/hvd/internal/witness"
	"github.com/duet-ft/duet/hvd/volume"
)

// These calls between the hosts set a mirror up.
const (
	callDisks  = "local disks"
	callFormat = "format mirror disk"
)

// volumeTail is how much of a volume's end must be zeros before volume.Format accepts it.
const volumeTail = 2 << 20

// formatOrder makes a disk one half of a new mirror.
type formatOrder struct {
	Disk  api.MirrorChoice `json:"disk"`
	Spec  mirror.Spec      `json:"spec"`
	First bool             `json:"first,omitempty"`
}

func (s *Service) registerSetup(t ops.Table) {
	ops.ListLocalDisks.Register(t, s.LocalDisks)
	ops.CreateMirror.Register(t, s.CreateMirror)
	ops.AdoptMirror.Register(t, s.AdoptMirror)
	ops.SetWitness.Register(t, s.SetWitness)
	ops.ReplaceMirrorDisk.Register(t, s.ReplaceMirrorDisk)
	link.Serve(s.cfg.Link, callDisks, func(context.Context, struct{}) ([]api.LocalDisk, error) { return s.ownDisks() })
	link.Serve(s.cfg.Link, callFormat, func(ctx context.Context, o formatOrder) (struct{}, error) {
		return struct{}{}, s.change(ctx, admit.CreateMirror, func() error { return s.formatDisk(o) })
	})
}

func (s *Service) ownDisks() ([]api.LocalDisk, error) {
	list, err := s.cfg.Disks.List()
	for i := range list {
		list[i].Host = s.cfg.Name
	}
	return list, err
}

// LocalDisks implements ops.ListLocalDisks.
func (s *Service) LocalDisks(ctx context.Context) ([]api.LocalDisk, error) {
	list, err := s.ownDisks()
	// The partner may be off, or too old.
	theirs, _ := link.Call[[]api.LocalDisk](ctx, s.cfg.Link, callDisks, struct{}{})
	list = append(list, theirs...)
	slices.SortStableFunc(list, func(a, b api.LocalDisk) int { return strings.Compare(a.Host, b.Host) })
	return list, err
}

// choose returns the disk that a user has named, unless it must not be erased.
func choose(list []api.LocalDisk, host string, c api.MirrorChoice) (api.LocalDisk, error) {
	i := slices.IndexFunc(list, func(x api.LocalDisk) bool { return x.Host == host && x.Device == strings.TrimSpace(c.Device) })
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

func (s *Service) chooseOwn(c api.MirrorChoice) (api.LocalDisk, error) {
	list, err := s.ownDisks()
	if err != nil {
		return api.LocalDisk{}, err
	}
	return choose(list, s.cfg.Name, c)
}

// formatDisk makes a disk one half of a new mirror. It first stops the process of a mirror that was
// just removed, which may hold the disk and would accept the new mirror's logins.
func (s *Service) formatDisk(o formatOrder) error {
	s.Follow()
	chosen, err := s.chooseOwn(o.Disk)
	if err != nil {
		return err
	}
	disk, err := s.cfg.Disks.Open(chosen.Device)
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

// CreateMirror implements ops.CreateMirror. It writes nothing until all that was chosen is checked.
func (s *Service) CreateMirror(ctx context.Context, setup api.MirrorSetup) (api.Mirror, error) {
	return s.state(ctx, s.change(ctx, admit.CreateMirror, func() error {
		own, theirs, err := s.planMirror(ctx, setup)
		if err != nil {
			return err
		}
		settings, err := s.prepareWitness(ctx, own.Spec.Volume, setup.Witness, setup.EraseWitness)
		if err != nil {
			return err
		}
		if _, err := link.Call[struct{}](ctx, s.cfg.Link, callFormat, theirs); err != nil {
			return err
		}
		if err := s.formatDisk(own); err != nil {
			return err
		}
		return s.beginMirror(ctx, settings, func(ctx context.Context) error {
			return s.cfg.Storage.Visit(ctx, s.cfg.Settings().MirrorVolume(), s.cfg.Name, func(b volume.Blocks) error { return volume.Format(ctx, b) })
		})
	}))
}

func (s *Service) planMirror(ctx context.Context, setup api.MirrorSetup) (own, theirs formatOrder, err error) {
	list, err := s.LocalDisks(ctx)
	if err != nil {
		return own, theirs, err
	}
	var disks [2]api.LocalDisk
	orders := [2]*formatOrder{&own, &theirs}
	for k, host := range []string{s.cfg.Name, s.cfg.Link.Partner()} {
		i := slices.IndexFunc(setup.Disks, func(c api.MirrorChoice) bool { return strings.EqualFold(strings.TrimSpace(c.Host), host) })
		if i < 0 || len(setup.Disks) != 2 {
			return own, theirs, invalid(fmt.Errorf("disks must name one disk of host %s and one of host %s", s.cfg.Name, s.cfg.Link.Partner()))
		}
		orders[k].Disk = setup.Disks[i]
		if disks[k], err = choose(list, host, setup.Disks[i]); err != nil {
			if disks[k].Mirror != nil && !disks[k].Boot {
				err = conflictf(api.ReasonHoldsData, "%v: duet volume use mirror adopts it with its data instead", err)
			}
			return own, theirs, err
		}
	}
	if setup.Bytes != 0 && setup.Bytes < volume.MinBytes { // It would fail after the erasing.
		return own, theirs, invalid(fmt.Errorf("a volume needs at least %d MiB", volume.MinBytes>>20))
	}
	own.Spec, err = mirror.Plan(disks[0], disks[1], setup.Bytes)
	if present, unknown := s.cfg.Volume.Blocks(); unknown == nil { // A move needs the same size.
		_, size := present.Capacity()
		own.Spec.BlockSize = max(own.Spec.BlockSize, size)
	}
	own.First, theirs.Spec = true, own.Spec
	return own, theirs, refusal(api.ReasonDiskRefused, err)
}

// lacksVolume reports whether a new mirror is to become the volume. A DHCP server's offer that
// nobody has formatted doesn't count.
func (s *Service) lacksVolume() bool {
	cfg, partner := s.cfg.Settings(), s.cfg.Link.State().Partner
	return (cfg.Volume == nil || cfg.Offered && s.cfg.Volume.State().ID == "") && (partner == nil || partner.Volume == "")
}

// beginMirror has both hosts run a mirror. If they have no volume, it calls prepare and makes the
// mirror their volume.
func (s *Service) beginMirror(ctx context.Context, settings *hostcfg.Mirror, prepare func(context.Context) error) error {
	if err := s.cfg.Change.UseMirror(ctx, settings); err != nil {
		return err
	}
	s.Follow()
	if !s.lacksVolume() {
		return nil
	}
	err := prepare(ctx)
	if err == nil {
		err = s.cfg.Change.UseVolume(ctx, s.cfg.Settings().MirrorVolume())
	}
	if err != nil { // Without the mirror, the user can try again.
		err = errors.Join(err, s.cfg.Change.UseMirror(context.WithoutCancel(ctx), nil))
	}
	return err
}

// prepareWitness readies a witness to vote, and returns the settings of the mirror id with it.
func (s *Service) prepareWitness(ctx context.Context, id mirror.ID, w *api.WitnessChoice, erase bool) (*hostcfg.Mirror, error) {
	m := &hostcfg.Mirror{ID: id.String()}
	if w != nil {
		m.Witness = &hostcfg.Witness{LUN: (*hostcfg.Volume)(w.LUN), Address: w.Address, Code: w.Code}
		if *w == (api.WitnessChoice{}) {
			return nil, invalid(errors.New("witness is empty: give lun, or address and code, or leave it out"))
		}
	}
	m, err := s.cfg.Change.CheckMirror(m)
	if err != nil || w == nil {
		return m, err
	}
	ctx, cancel := context.WithTimeout(ctx, storage.ProbeLimit)
	defer cancel()
	switch err := witness.Prepare(ctx, *m.Witness, s.cfg.Name, id, erase); {
	case errors.Is(err, witness.ErrHoldsData):
		return nil, refusal(api.ReasonWitnessHoldsData, err)
	case err != nil:
		return nil, conflictf(api.ReasonWitnessDown, "the witness can't be used: %v", err)
	}
	return m, nil
}

// SetWitness implements ops.SetWitness. A partner that is off adopts the setting when it is back.
func (s *Service) SetWitness(ctx context.Context, c api.MirrorWitnessChange) (api.Mirror, error) {
	return s.onMirror(ctx, admit.ChangeMirror, func() error {
		id, err := mirror.ParseID(s.cfg.Settings().Mirror.ID)
		if err != nil {
			return err
		}
		settings, err := s.prepareWitness(ctx, id, c.Witness, c.Erase)
		if err != nil {
			return err
		}
		return s.cfg.Change.UseMirror(ctx, settings)
	})
}

// ReplaceMirrorDisk implements ops.ReplaceMirrorDisk.
func (s *Service) ReplaceMirrorDisk(ctx context.Context, _ string, c api.MirrorChoice) (api.Mirror, error) {
	return s.onMirror(ctx, admit.ReplaceMirrorDisk, func() error {
		if c.Host != "" && !strings.EqualFold(strings.TrimSpace(c.Host), s.cfg.Name) {
			return invalid(fmt.Errorf("the body names host %.63q, and the request is for host %s: add ?host=", c.Host, s.cfg.Name))
		}
		disk, err := s.chooseOwn(c)
		if err != nil {
			return err
		}
		return refusal(api.ReasonDiskRefused, s.cfg.Client.Replace(ctx, disk.Device))
	})
}

package vms

import (
	"context"
	"crypto/rand"
	"errors"
	"net/http"
	"slices"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/duet-ft/duet/hvd/daemon/define"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/disks"
	"github.com/duet-ft/duet/hvd/volume"
)

// ReadVM returns a VM as it is now, whether it runs on either host or is stopped. ctx bounds the
// stream's life. The consumer may stall for any time.
func (s *Actions) ReadVM(ctx context.Context, name string, r api.StreamRequest) (stream.Source, error) {
	return s.readVM(ctx, name, r, true)
}

// ReadVMToVolume is ReadVM for a consumer that writes to the volume, and may hold up the guest.
func (s *Actions) ReadVMToVolume(ctx context.Context, name string, r api.StreamRequest) (stream.Source, error) {
	return s.readVM(ctx, name, r, false)
}

func (s *Actions) readVM(ctx context.Context, name string, r api.StreamRequest, spooled bool) (stream.Source, error) {
	other, err := s.elsewhere(ctx, name)
	if err != nil {
		return nil, err
	}
	if other != nil {
		defer other.Close() // That doesn't close the stream's connection.
		return other.StreamVM(ctx, name, r)
	}
	v, err := s.find(name)
	if err != nil {
		return nil, err
	}
	if !s.look(ctx, v).Live {
		from, err := s.cfg.Disks.ReadStopped(ctx, name, r)
		if e, ok := errors.AsType[*api.Error](err); ok && e.Reason == api.ReasonNotStopped {
			err = api.Refusef(e.Status, e.Reason, "VM %s is starting, changing hosts or out of reach: try again when it runs", name)
		}
		return from, err
	}
	id := rand.Text()
	path := r.Path() + "&id=" + id
	def, _ := v.Definition()
	if def.NoFreeze {
		path += "&no_freeze"
	}
	for _, disk := range disks.LeftOut(def, r) {
		path += "&leave_out=" + disk
	}
	a, err := v.Socket.Stream(ctx, path)
	if err != nil {
		return nil, v.Unanswered(http.StatusServiceUnavailable, err)
	}
	from, err := api.ReadStream(ctx, a)
	if err != nil {
		return nil, err
	}
	if spooled {
		from = s.spooled(ctx, v, from, name, id, r.Rate)
	}
	// The definition is read after the stream began, so it shows a growth that the stream lacks.
	def, err = s.cfg.Volume.Definition(ctx, name)
	if err == nil {
		err = addDefinition(from.Header(), def, r)
	}
	if err != nil {
		from.Close()
		return nil, err
	}
	return from, nil
}

// addDefinition checks and completes a header from a VM's process. That process isn't trusted, and
// must not be able to write into another VM's backups.
func addDefinition(h *stream.Header, def volume.Definition, r api.StreamRequest) (err error) {
	want := def.BackedUp()
	if r.AllDisks {
		want = def.Disks
	}
	sameDisks := slices.EqualFunc(h.Disks, want, func(d stream.Disk, k volume.DiskDef) bool { return d.Name == k.Name && d.Size == k.SizeBytes })
	if h.VM != def.Name || h.UUID != def.UUID || !sameDisks {
		return api.Refusef(http.StatusConflict, api.ReasonChangedMeanwhile, "VM %s was changed a moment ago; try again", def.Name)
	}
	h.LeftOut = disks.LeftOut(def, r)
	h.Definition, err = define.Text(def)
	return err
}

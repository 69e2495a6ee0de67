package disks

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/define"
	"github.com/duet-ft/duet/hvd/daemon/internal/storage"
	"github.com/duet-ft/duet/hvd/diskimage"
	"github.com/duet-ft/duet/hvd/volume"
)

const (
	// formerPatience is how long a change of the CD waits until the former disc is freed.
	formerPatience = 10 * time.Second
	formerPoll     = 200 * time.Millisecond
)

// Drives are the CD drives of running guests.
type Drives interface {
	// ChangesCD reports whether a VM's guest runs, on either host, and both hosts can change its CD.
	ChangesCD(ctx context.Context, vm string) bool
	// LeftFormerCD reports whether the guest runs on this host, and no replica or backup will read
	// a CD that was replaced before the call.
	LeftFormerCD(ctx context.Context, vm string) bool
}

// InsertCD implements ops.InsertCD. The guest keeps its disc until the whole image is durable.
func (s *Jobs) InsertCD(ctx context.Context, vm string, image io.Reader, size int64) (api.Disk, error) {
	if size < 0 {
		return api.Disk{}, api.Errorf(http.StatusLengthRequired, "the image of a CD needs a Content-Length")
	}
	def, err := s.withDrive(ctx, vm)
	if err != nil {
		return api.Disk{}, err
	}
	sample, whole, err := diskimage.Start(image, size)
	if err == nil {
		err = sample.CheckCD()
	}
	if err != nil {
		return api.Disk{}, api.Errorf(http.StatusBadRequest, "the image: %v", err)
	}
	if err := s.changeCD(ctx, def, whole, size); err != nil {
		return api.Disk{}, err
	}
	_, name := def.Drive()
	s.cfg.Report.Emit(api.EventDisk, api.ReasonDiskImported, vm, "disk", name, "bytes", size)
	return s.disk(ctx, vm, name)
}

// EjectCD implements ops.EjectCD.
func (s *Jobs) EjectCD(ctx context.Context, vm string) error {
	def, err := s.withDrive(ctx, vm)
	if err != nil || def.Disc() == "" {
		return err
	}
	if err := s.changeCD(ctx, def, nil, 0); err != nil {
		return err
	}
	s.cfg.Report.Emit(api.EventDisk, api.ReasonDiskDeleted, vm, "disk", def.CD)
	return nil
}

// withDrive returns the definition of a VM, unless it has a guest that can't change its CD.
func (s *Jobs) withDrive(ctx context.Context, vm string) (volume.Definition, error) {
	def, err := s.cfg.Volume.Definition(ctx, vm)
	if err != nil || s.cfg.Drives().ChangesCD(ctx, vm) {
		return def, err
	}
	v, err := s.cfg.Volume.Volume()
	if err == nil {
		err = stopped(ctx, v, def)
	}
	if err == nil {
		err = api.Refusef(http.StatusConflict, api.ReasonChangedMeanwhile, "VM %s doesn't run: its CD is one of its disks, which duet vm cd changes", vm)
	}
	return def, err
}

// changeCD replaces a VM's disc by an image of size bytes, or by none.
func (s *Jobs) changeCD(ctx context.Context, def volume.Definition, image io.Reader, size int64) error {
	s.awaitFormerCD(ctx, def) // If it stays, the reservation is refused.
	draft, goal := s.newDraft(api.JobImport, def.Name), volume.CDChange{VM: def, Bytes: uint64(size)}
	if err := s.canReserve(ctx, draft, goal); err != nil {
		return err
	}
	_, name := def.Drive()
	_, err := s.cfg.Jobs.Run(ctx, api.JobImport, def.Name, name, func(ctx context.Context, progress func(done, total int64)) (string, error) {
		err := s.build(ctx, draft, goal, progress, func(ctx context.Context, v *volume.Volume, b volume.Blocks, d volume.Draft) error {
			if size > 0 {
				if err := d.FillCD(ctx, b, image, size, progress); err != nil {
					return err
				}
			}
			return v.Commit(ctx, d, goal)
		})
		if err == nil {
			s.cfg.Publish(context.WithoutCancel(ctx), def.Name)
		}
		if size == 0 {
			return "the CD is ejected", storage.Refusal(err)
		}
		return "the CD is in the drive", storage.Refusal(err)
	})
	if err == nil {
		s.awaitFormerCD(ctx, def)
	}
	return err
}

// awaitFormerCD waits a little for the host that runs a VM to free its former CD.
func (s *Jobs) awaitFormerCD(ctx context.Context, def volume.Definition) {
	ctx, cancel := context.WithTimeout(ctx, formerPatience)
	defer cancel()
	for ctx.Err() == nil {
		v, err := s.cfg.Volume.Volume()
		if err != nil {
			return
		}
		c, err := v.Contents(ctx)
		if err != nil || !slices.ContainsFunc(c.Drafts, func(d volume.Draft) bool { return d.HoldsCDOf(def) }) {
			return
		}
		select {
		case <-ctx.Done():
		case <-time.After(formerPoll):
		}
	}
}

// freeFormerCD drops the draft of a replaced CD, in the background, if nothing can read it any
// more. Otherwise the next Tend tries again, on whichever host the VM runs by then.
func (s *Jobs) freeFormerCD(v *volume.Volume, d volume.Draft, vms []volume.Definition) {
	w := s.enterDraft(d.ID)
	if w == nil {
		return
	}
	go func() {
		defer s.leaveDraft(d.ID)
		i := slices.IndexFunc(vms, func(def volume.Definition) bool { return strings.EqualFold(def.UUID, d.FormerCDOf()) })
		if i >= 0 && !s.cfg.Drives().LeftFormerCD(s.life, vms[i].Name) {
			// A guest that starts later has the new disc. A held VM's disks may be being read.
			if b, err := define.Block(s.life, v, vms[i]); err != nil || b.Kind != pair.Free {
				return
			}
		}
		if err := s.drop(s.life, v, w, d); err != nil {
			s.cfg.Report.LogChange("draft "+d.VM, fmt.Sprintf("VM %s: the space of its former CD isn't freed yet: %s", d.VM, api.OneLine(err.Error())))
		} else if i >= 0 {
			s.cfg.Publish(s.life, vms[i].Name) // Its processes lose their access to the space.
		}
	}()
}

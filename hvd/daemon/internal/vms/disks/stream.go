package disks

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/duet-ft/duet/hvd/daemon/define"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
	"github.com/duet-ft/duet/hvd/daemon/internal/storage"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/jobs"
	"github.com/duet-ft/duet/hvd/internal/cbw"
	"github.com/duet-ft/duet/hvd/volume"
)

// LeftOut returns the names of the disks that a stream lacks.
func LeftOut(def volume.Definition, r api.StreamRequest) []string {
	if r.AllDisks {
		return nil
	}
	return def.NoBackup
}

// ReadStopped returns the whole stream of a stopped VM, and holds the VM until that is closed. The
// stream fails if a user starts the VM (see StopReading).
func (s *Jobs) ReadStopped(ctx context.Context, vm string, r api.StreamRequest) (stream.Source, error) {
	opened := make(chan stream.Source, 1)
	j, err := s.start(ctx, jobs.Spec{VM: vm, Lock: status.Reading}, func(ctx context.Context, h held) error {
		share, err := h.vol.ShareOf(ctx, vm)
		if err != nil {
			return err
		}
		disks, extras, err := share.Open(h.vol.Blocks())
		if err != nil {
			return err
		}
		head := stream.Header{Time: time.Now().UTC(), Consistency: stream.Stopped}
		view, err := viewOf(ctx, head, share.Definition, disks, extras, r, func(confirming context.Context) error {
			err := h.hold.Renew(confirming)
			if err != nil && ctx.Err() != nil {
				return context.Cause(ctx)
			}
			return err
		})
		if err == nil {
			opened <- view
			<-ctx.Done()
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	select {
	case view := <-opened:
		return heldStream{view, j}, nil
	case <-j.Done():
		return nil, storage.Refusal(cmp.Or(j.Wait(ctx), context.Canceled))
	}
}

// StopReading fails the stream of a stopped VM, if this host has one, and releases the VM.
func (s *Jobs) StopReading(vm string) {
	if j := s.cfg.Jobs.Holder(vm); j != nil && j.Lock == status.Reading {
		jobs.Stop(api.Refusef(http.StatusConflict, api.ReasonGaveWay, "a user has started VM %s while it was being read; try again, it can run meanwhile", vm), j)
	}
}

// viewOf returns the stream of disks that nobody writes to. It fills in the rest of the header.
func viewOf(ctx context.Context, head stream.Header, def volume.Definition, disks []*volume.DiskIO, extras *volume.Extras,
	r api.StreamRequest, confirm func(context.Context) error,
) (_ stream.Source, err error) {
	head.VM, head.UUID, head.LeftOut = def.Name, def.UUID, LeftOut(def, r)
	if head.Definition, err = define.Text(def); err != nil {
		return nil, err
	}
	if def.Boot == volume.BootFirmware {
		// Damaged variables are left out, since the VM itself would start with new ones.
		if head.Variables, err = extras.Variables(ctx); err != nil && !errors.Is(err, volume.ErrDamaged) {
			return nil, err
		}
	}
	cfg := cbw.Config{Rate: int64(r.Rate) << 20, SkipUnreadable: r.SkipUnreadable, Confirm: confirm}
	for i, k := range def.Disks {
		head.Disks, cfg.Disks = append(head.Disks, stream.Disk{Name: k.Name, Size: k.SizeBytes}), append(cfg.Disks, disks[i])
	}
	cfg.Header = head
	view, err := cbw.New(ctx, cfg)
	if err != nil {
		return nil, err
	}
	view.IncludeAll()
	return view, nil
}

// heldStream releases its VM when it is closed.
type heldStream struct {
	stream.Source
	job *jobs.Job
}

func (s heldStream) Close() error {
	s.Source.Close()
	jobs.Stop(nil, s.job)
	return nil
}

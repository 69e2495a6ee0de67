package disks

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/duet-ft/duet/hvd/daemon/define"
	"github.com/duet-ft/duet/hvd/daemon/storage"
	"github.com/duet-ft/duet/hvd/internal/cbw"
	"github.com/duet-ft/duet/hvd/volume"
)

// ReadStopped returns the whole stream of a stopped VM, and holds the VM until that is closed.
// rate is in MiB/s; 0: no limit.
func (s *Jobs) ReadStopped(ctx context.Context, vm string, rate int) (stream.Source, error) {
	opened := make(chan *cbw.View, 1)
	j, err := s.start(ctx, vm, "", exporting, func(ctx context.Context, h held) error {
		view, err := viewOf(ctx, h, rate)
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
	case <-j.done:
		return nil, storage.Refusal(cmp.Or(j.err, context.Canceled))
	}
}

// viewOf returns a view of a VM that is held.
func viewOf(ctx context.Context, h held, rate int) (view *cbw.View, err error) {
	head := stream.Header{VM: h.def.Name, UUID: h.def.UUID, Time: time.Now().UTC(), Consistency: stream.Stopped}
	if head.Definition, err = define.Text(h.def); err != nil {
		return nil, err
	}
	share, err := h.vol.ShareOf(ctx, h.def.Name)
	if err != nil {
		return nil, err
	}
	disks, extras, err := share.Open(h.vol.Blocks())
	if err == nil && h.def.Boot == volume.BootFirmware {
		if head.Variables, err = extras.Variables(ctx); errors.Is(err, volume.ErrDamaged) {
			err = nil // the VM itself would start with new ones
		}
	}
	if err != nil {
		return nil, err
	}
	cfg := cbw.Config{Rate: int64(rate) << 20, Confirm: h.hold.Renew}
	for i, k := range h.def.Disks {
		head.Disks, cfg.Disks = append(head.Disks, stream.Disk{Name: k.Name, Size: k.SizeBytes}), append(cfg.Disks, disks[i])
	}
	cfg.Header = head
	if view, err = cbw.New(ctx, cfg); err == nil {
		view.IncludeAll()
	}
	return view, err
}

// heldStream releases its VM when it is closed.
type heldStream struct {
	*cbw.View
	job *job
}

func (s heldStream) Close() error {
	s.View.Close()
	s.job.cancel()
	<-s.job.done
	return nil
}

package mirrorctl

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/storage"
	"github.com/duet-ft/duet/hvd/daemon/server"
	"github.com/duet-ft/duet/hvd/internal/mirror"
	"github.com/duet-ft/duet/hvd/volume"
)

// copyPiece is how much of a mirror's disk an export reads at once.
const copyPiece = 4 << 20

// exportDisk implements ops.ExportDisk. An export of one copy is no job and doesn't hold the VM,
// since a hold is a write to a volume that may be waiting, or in conflict.
func (s *Service) exportDisk(ctx context.Context, vm, disk, copyOf string, size func(int64), w io.Writer) error {
	if copyOf == "" {
		return s.cfg.ExportDisk(ctx, vm, disk, size, w)
	}
	host, err := s.hostNamed(copyOf)
	switch {
	case err != nil:
		return err
	case host != s.cfg.Name && !server.ByPartner(ctx):
		return s.exportPartnersCopy(ctx, vm, disk, size, w)
	case host != s.cfg.Name:
		return api.Errorf(http.StatusNotFound, "this is host %s, not host %s", s.cfg.Name, host)
	}
	v, err := s.ownCopy(ctx, "")
	if err != nil {
		return conflictf(api.ReasonDiskRefused, "the copy of host %s can't be read: %v", s.cfg.Name, err)
	}
	from, err := v.OpenAnyDisk(ctx, vm, disk)
	if err != nil {
		return storage.Refusal(err)
	}
	size(int64(from.Sectors()) * volume.SectorSize)
	if err = streamDisk(ctx, from, w); err != nil { // The client only sees a broken stream.
		s.cfg.Report.Log("the export of this host's copy of disk " + disk + " of VM " + vm + " has failed: " + api.OneLine(err.Error()))
	}
	return err
}

// exportPartnersCopy uses the partner's API, since such a stream would hold up the hosts' session.
func (s *Service) exportPartnersCopy(ctx context.Context, vm, disk string, size func(int64), w io.Writer) error {
	if err := s.partnerCan(ctx, "export its copy"); err != nil {
		return err
	}
	other, err := s.cfg.PartnerAPI(vm)
	if err != nil {
		return err
	}
	defer other.Close()
	image, n, err := other.ExportCopy(ctx, vm, disk, s.cfg.Link.Partner())
	if err != nil {
		return err
	}
	defer image.Close()
	size(n)
	_, err = io.Copy(w, image)
	return err
}

// streamDisk reads the next piece while it writes one.
func streamDisk(ctx context.Context, from *volume.DiskIO, w io.Writer) error {
	total := int64(from.Sectors()) * volume.SectorSize
	pieces := make(chan []byte) // Unbuffered, so that no buffer is refilled while in use.
	both, ctx := errgroup.WithContext(ctx)
	both.Go(func() error {
		defer close(pieces)
		buffers := [2][]byte{make([]byte, copyPiece), make([]byte, copyPiece)}
		for at := int64(0); at < total; at += copyPiece {
			p := buffers[at/copyPiece%2][:min(copyPiece, total-at)]
			if err := from.Read(ctx, uint64(at/volume.SectorSize), p); err != nil {
				return err
			}
			select {
			case pieces <- p:
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		return nil
	})
	both.Go(func() error {
		for p := range pieces {
			if _, err := w.Write(p); err != nil {
				return err
			}
		}
		return nil
	})
	return both.Wait()
}

// hostNamed returns the name of the mirror's host that a user has named.
func (s *Service) hostNamed(name string) (string, error) {
	if s.cfg.Settings().Mirror == nil {
		return "", errNoMirror
	}
	for _, host := range []string{s.cfg.Name, s.cfg.Link.Partner()} {
		if host != "" && strings.EqualFold(strings.TrimSpace(name), host) {
			return host, nil
		}
	}
	return "", api.Errorf(http.StatusNotFound, "host %.63q is neither this host, %s, nor its partner", name, s.cfg.Name)
}

// ownCopy opens the volume as a disk of this host has it. An empty device is the present one.
func (s *Service) ownCopy(ctx context.Context, device string) (*volume.Volume, error) {
	disk, err := s.cfg.Client.OwnDevice(ctx, device)
	if err != nil {
		return nil, err
	}
	return volume.Open(ctx, readOnly{disk})
}

// readOnly is a mirror's disk as a volume.
type readOnly struct{ *mirror.OwnDisk }

func (readOnly) Write(context.Context, uint64, []byte) error { return errors.ErrUnsupported }
func (readOnly) Sync(context.Context) error                  { return errors.ErrUnsupported }
func (readOnly) Measure(context.Context) error               { return nil }

func (readOnly) CompareAndWrite(context.Context, uint64, []byte, []byte) (bool, error) {
	return false, errors.ErrUnsupported
}

package disks

import (
	"context"
	"io"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/jobs"
	"github.com/duet-ft/duet/hvd/volume"
)

const (
	// sumPiece is how many bytes one sum covers, and so the most that a resumed import sends twice.
	sumPiece = 8 << 20
	// sumFor and maxSums bound the work for one request, as the client stops at the first mismatch.
	sumFor, maxSums = 3 * time.Second, 1024
)

// Sums implements ops.GetDiskSums. The host keeps no state of an interrupted import, so the client
// compares these sums with its image to find where to resume.
func (s *Jobs) Sums(ctx context.Context, vm, disk string, from int64) (api.DiskSums, error) {
	sums := api.DiskSums{PieceBytes: sumPiece}
	err := s.run(ctx, jobs.Spec{VM: vm, Target: disk, Lock: status.Exporting}, func(ctx context.Context, h held) error {
		d, err := h.vol.OpenAnyDisk(ctx, vm, disk)
		if err != nil {
			return err
		}
		total := int64(d.Sectors()) * volume.SectorSize
		end := min(total, 2*from, from+maxSums*sumPiece) // A new import costs one piece.
		for at, begun := from, time.Now(); at == from || at < end && time.Since(begun) < sumFor; at += sumPiece {
			sum, err := d.Sum(ctx, at, sumPiece)
			if err != nil {
				return err
			}
			sums.SHA256 = append(sums.SHA256, sum)
			h.job.Progress(min(at+sumPiece, total), total)
		}
		return nil
	})
	return sums, err
}

// ImportRest implements ops.ResumeImport.
func (s *Jobs) ImportRest(ctx context.Context, vm, disk string, from int64, rest io.Reader) (api.Disk, error) {
	return s.importDisk(ctx, vm, disk, from, rest, func(def volume.Definition, rest io.Reader) (io.Reader, int, error) {
		return rest, 0, def.Resumable(disk)
	})
}

package vdisk

import (
	"context"
	"fmt"

	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/virtio/cd"
	"github.com/duet-ft/duet/hvd/volume"
)

// Locate returns where a read finds a sector of a disk: on that disk, or on the disc that it names.
func (s *Server) Locate(ctx context.Context, disk int, sector uint64) (*volume.DiskIO, uint64, error) {
	if disk >= len(s.Disks) {
		return nil, 0, fmt.Errorf("%w: disk %d of %d", iscsi.ErrRange, disk, len(s.Disks))
	}
	if d := s.Disks[disk]; d != nil {
		return d, sector, nil
	}
	id, on := cd.Locate(sector)
	d, err := s.Disc(ctx, id)
	return d, on, err
}

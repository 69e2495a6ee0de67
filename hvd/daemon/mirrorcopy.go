package daemon

import (
	"context"
	"io"
	"net/http"

	"github.com/duet-ft/duet/hvd/api"
)

// exportDisk implements ops.ExportDisk.
func (d *core) exportDisk(ctx context.Context, vm, disk, copyOf string, size func(int64), w io.Writer) error {
	if copyOf == "" {
		return d.ExportDisk(ctx, vm, disk, size, w)
	}
	return api.Errorf(http.StatusNotImplemented, "this host can't read one copy of a disk")
}

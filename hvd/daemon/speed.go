package daemon

import (
	"context"
	"net/http"
	"time"

	"github.com/duet-ft/duet/ftlink/session"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/storage/speed"
)

// speed measures the link or the volume.
func (d *core) speed(ctx context.Context, part string) (api.Finding, error) {
	m := speed.Meter{Now: time.Now}
	switch part {
	case api.TestLink:
		way := "the cable"
		if d.link.State().Path == session.Management {
			way = "the management network, of which a state transfer takes a quarter"
		}
		return m.Link(ctx, d.link, way), nil
	case api.TestVolume:
		v, err := d.volume.Volume()
		if err != nil {
			return speed.Unmeasured(part, err), nil
		}
		return m.Volume(ctx, v.Gauge()), nil
	}
	return api.Finding{}, api.Errorf(http.StatusNotFound, "the link and the volume can be measured, and not %.40q", part)
}

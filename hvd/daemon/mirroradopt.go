package daemon

import (
	"context"
	"net/http"

	"github.com/duet-ft/duet/hvd/api"
)

// AdoptMirror implements ops.AdoptMirror.
func (d *configurer) AdoptMirror(context.Context, api.MirrorAdoption) (api.Mirror, error) {
	return api.Mirror{}, api.Errorf(http.StatusNotImplemented, "this host can't adopt a mirror")
}

package daemon

import (
	"context"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/server"
)

// meter keeps the VMs' history, and answers scrapes.
type meter struct{ server.Metrics }

func newMeter(*instance) *meter { return &meter{} }

func (m *meter) run(context.Context) {}

func (m *meter) observe(api.Status) {}

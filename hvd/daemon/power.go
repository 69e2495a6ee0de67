package daemon

import (
	"context"

	"github.com/duet-ft/duet/hvd/api"
)

// power switches the host or the pair off, for a user or for the UPS.
type power struct{ d *instance }

func newPower(d *instance) *power { return &power{d} }

func (p *power) run(context.Context) {}

func (p *power) describe(*api.Host) {}

func (p *power) describePartner(*api.Partner) {}

func (p *power) findings() []api.Finding { return nil }

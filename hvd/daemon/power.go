package daemon

import "context"

// power switches the host or the pair off, for a user or for the UPS.
type power struct{ d *instance }

func newPower(d *instance) *power { return &power{d} }

func (p *power) run(context.Context) {}

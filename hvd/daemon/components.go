package daemon

import "context"

// components gathers what the status says of the pair's parts, on this host and from the partner.
type components struct{}

func newComponents(*instance) *components { return &components{} }

func (c *components) run(context.Context) {}

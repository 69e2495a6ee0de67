package api

import (
	"context"
	"net/http"
	"time"
)

// Netboot is whether new servers can boot from a host over the network.
type Netboot struct {
	// Until is when that is over; nil: nothing is served.
	Until *time.Time `json:"until,omitempty"`
	// NICs are where the host answers: "br0" is the management network.
	NICs []string `json:"nics,omitempty"`
	// Machines are those that have asked since it was allowed, the latest first.
	Machines []Machine `json:"machines,omitempty"`
}

// Machine is a server whose firmware boots from a host.
type Machine struct {
	MAC     string `json:"mac,omitempty"` // empty where another server gives the addresses
	Address string `json:"address"`
	By      string `json:"by"` // "PXE" or "HTTP"
	// Percent is how much of the system it has loaded. At 100 it starts, and is then a host like any other.
	Percent int `json:"percent"`
}

// Netboot returns whether new servers can boot from the host, and which do.
func (c *Client) Netboot(ctx context.Context) (n Netboot, err error) {
	return n, c.call(ctx, http.MethodGet, "/v1/netboot", nil, &n)
}

// Invite lets new servers boot from the host for a while: over the direct cable, and over the management network as well if
// lan says so.
func (c *Client) Invite(ctx context.Context, lan bool) (Netboot, error) {
	return post[Netboot](ctx, c, "/v1/netboot", map[string]bool{"lan": lan})
}

// Disinvite ends that now.
func (c *Client) Disinvite(ctx context.Context) (n Netboot, err error) {
	return n, c.call(ctx, http.MethodDelete, "/v1/netboot", nil, &n)
}

package api

import (
	"context"
	"net/url"
)

// ShutdownRequest is the body of a request to shut a host or the pair down.
type ShutdownRequest struct {
	// Force goes ahead where the request would be refused, for instance because a VM can't leave.
	Force bool `json:"force,omitempty"`
}

// Shutdown is the answer to an accepted request. The shutdown goes on after the answer, and
// Host.ShuttingDown shows it until the host is off.
type Shutdown struct {
	// Hosts name those that will power off.
	Hosts []string `json:"hosts"`
	// Line says what happens now, in a sentence without a full stop.
	Line string `json:"line"`
}

// ShutdownHost powers off the host with that name, which may be the partner, after its VMs have
// left; with "", the host that is asked. It is refused if a VM can't leave. With force such a VM
// is shut down, and starts again as soon as a host can run it.
func (c *Client) ShutdownHost(ctx context.Context, host string, force bool) (Shutdown, error) {
	path := "/v1/host/shutdown"
	if host != "" {
		path += "?host=" + url.QueryEscape(host)
	}
	return c.shutDown(ctx, path, force)
}

// ShutdownPair shuts all guests down in reverse start order, and then powers both hosts off. The
// VMs that ran start again with the hosts. It is refused if the partner is on and can't take
// part; with force only the host that is asked powers off then.
func (c *Client) ShutdownPair(ctx context.Context, force bool) (Shutdown, error) {
	return c.shutDown(ctx, "/v1/pair/shutdown", force)
}

func (c *Client) shutDown(ctx context.Context, path string, force bool) (Shutdown, error) {
	return post[Shutdown](ctx, c, path, ShutdownRequest{Force: force})
}

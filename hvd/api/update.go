package api

import (
	"context"
	"io"
	"net/http"
)

// Update is which release a host runs, and where the way to the next one is. The program appliance/update answers:
//
//	GET  /v1/update        Update
//	PUT  /v1/update        a bundle (appliance/bundle) for the slot that isn't in use -> Update, when it is whole there.
//	                       ?again=1 takes one that was set aside
//	POST /v1/update/try    have the host's guests leave, restart it with that bundle, and keep it if the host is as well as
//	                       before; Update at once
//	POST /v1/update/restart    have the host's guests leave, and restart it with the release that it has; Update at once. What
//	               would be lost by that is refused, unless with ?force=1, which waits for no guest
//	PUT  /v1/update/schedule   a file of appliance/update/schedule, or nothing: where the host looks for updates by itself
type Update struct {
	Version string `json:"version"` // of the release that runs
	Number  uint64 `json:"number"`
	Slot    string `json:"slot"` // "a" or "b"
	// Runs is the ID of the bundle that the release came with; empty if it was flashed. A bundle's ID is
	// appliance/bundle's, of its manifest.
	Runs string `json:"runs,omitempty"`
	// Phase is one of the Update... constants.
	Phase string `json:"phase"`
	// Next is the bundle that the phase is about, and NextID its ID.
	Next   string `json:"next,omitempty"`
	NextID string `json:"next_id,omitempty"`
	Tries  int    `json:"tries,omitempty"`
	Again  bool   `json:"again,omitempty"` // it is tried again by itself
	// Waits is what the host waits for at this moment, one line.
	Waits string `json:"waits,omitempty"`
	// Last is how the last try or update ended, one line, and Failed whether badly.
	Last   string `json:"last,omitempty"`
	Failed bool   `json:"failed,omitempty"`
	// Trouble is why the host takes no updates at all, one line.
	Trouble string `json:"trouble,omitempty"`
	// Schedule is where the host looks for updates by itself, and when, for people.
	Schedule string `json:"schedule,omitempty"`
}

// The phases of an update.
const (
	UpdateIdle       = "idle"       // nothing is under way
	UpdateReceiving  = "receiving"  // a bundle comes in
	UpdateStaged     = "staged"     // it is there, and not running
	UpdateLeaving    = "leaving"    // the host's guests leave it before it restarts
	UpdateRestarting = "restarting" // with the new release
	UpdateTrial      = "trial"      // which runs, and isn't kept yet
	UpdateRestart    = "restart"    // no update: a user has the host restart as it is
)

// Busy describes the update or restart that is under way, and returns "" if there is none.
func (u Update) Busy() string {
	next := "the other release"
	if u.Next != "" {
		next = "Duet " + u.Next
	}
	switch u.Phase {
	case UpdateRestart:
		return "the host is about to restart"
	case UpdateReceiving:
		return "another bundle is being received"
	case UpdateLeaving, UpdateRestarting:
		return next + " is about to be tried"
	case UpdateTrial:
		return next + " is on trial"
	}
	return ""
}

// Update returns where the host's update is.
func (c *Client) Update(ctx context.Context) (u Update, err error) {
	return u, c.call(ctx, http.MethodGet, "/v1/update", nil, &u)
}

// SendUpdate gives the host a bundle of that many bytes; again takes one that was set aside.
func (c *Client) SendUpdate(ctx context.Context, bundle io.Reader, size int64, again bool) (u Update, err error) {
	path := "/v1/update"
	if again {
		path += "?again=1"
	}
	return upload[Update](ctx, c, path, io.NopCloser(bundle), size, http.Header{"Content-Type": {"application/zip"}})
}

// ScheduleUpdates has the host look for updates by itself: schedule is a file of appliance/update/schedule; empty ends it.
func (c *Client) ScheduleUpdates(ctx context.Context, schedule []byte) (u Update, err error) {
	return u, c.call(ctx, http.MethodPut, "/v1/update/schedule", schedule, &u)
}

// TryUpdate has the host restart with the bundle that it was given.
func (c *Client) TryUpdate(ctx context.Context) (u Update, err error) {
	return u, c.call(ctx, http.MethodPost, "/v1/update/try", []byte("{}"), &u)
}

// Restart has the host restart once its guests have left it. With force it waits for none, and ends those that aren't protected.
func (c *Client) Restart(ctx context.Context, force bool) (u Update, err error) {
	path := "/v1/update/restart"
	if force {
		path += "?force=1"
	}
	return u, c.call(ctx, http.MethodPost, path, []byte("{}"), &u)
}

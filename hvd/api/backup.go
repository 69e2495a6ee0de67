package api

import (
	"context"
	"net/http"
	"time"
)

// Backup says whose a backup is.
type Backup struct {
	Host    string    `json:"host"`
	Version string    `json:"version"` // of Duet
	At      time.Time `json:"at"`
	// Waits names the long work that the restart for a restored backup waits for, in one line.
	Waits string `json:"waits,omitempty"`
}

// Backup returns what makes the host this host, as a tar file that isn't encrypted (appliance/backup/archive).
func (c *Client) Backup(ctx context.Context) (archive []byte, err error) {
	return archive, c.call(ctx, http.MethodGet, "/v1/backup", nil, &archive)
}

// Restore makes the host the one that an archive is of. It restarts for that once it has answered, and then has that one's
// token and key.
func (c *Client) Restore(ctx context.Context, archive []byte) (b Backup, err error) {
	return b, c.call(ctx, http.MethodPut, "/v1/backup", archive, &b)
}

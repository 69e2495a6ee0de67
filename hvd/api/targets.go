package api

import (
	"context"
	"encoding/json"
	"net/http"
)

// Unit is a logical unit that an iSCSI portal offers to the host.
type Unit struct {
	Target    string `json:"target"`
	LUN       int    `json:"lun"`
	SizeBytes uint64 `json:"size_bytes,omitempty"`
	// Error says in one line why the target's units couldn't be listed, such as a wrong secret.
	Error string `json:"error,omitempty"`
}

// What a unit holds.
const (
	ContentEmpty   = "empty"   // it can be formatted
	ContentDuet    = "duet"    // it is a Duet volume
	ContentForeign = "foreign" // other data, which Duet never overwrites
)

// UnitCheck is a Report about a unit that needn't be the host's volume.
type UnitCheck struct {
	Report
	Content string `json:"content"`
}

// DiscoverUnits has the host list what a portal offers. volume is the object "volume" of
// host.json, without target and lun.
func (c *Client) DiscoverUnits(ctx context.Context, volume json.RawMessage) (list []Unit, err error) {
	return list, c.call(ctx, http.MethodPost, "/v1/volume/discover", volume, &list)
}

// CheckUnit has the host check a unit. volume is the object "volume" of host.json.
func (c *Client) CheckUnit(ctx context.Context, volume json.RawMessage) (r UnitCheck, err error) {
	return r, c.call(ctx, http.MethodPost, "/v1/volume/check", volume, &r)
}

// FormatUnit has the host format a unit that is empty. ChangeSettings then makes it the volume.
func (c *Client) FormatUnit(ctx context.Context, volume json.RawMessage) (r UnitCheck, err error) {
	return r, c.call(ctx, http.MethodPost, "/v1/volume/format", volume, &r)
}

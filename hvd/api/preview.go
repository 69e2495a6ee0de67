package api

import (
	"context"
	"encoding/json"
)

// PreviewRequest describes a clone, a rollback or a restore that isn't started yet.
type PreviewRequest struct {
	// Kind is clone, rollback or restore.
	Kind string `json:"kind" example:"\"clone\""`
	// VM is the original's name, as for the operation itself.
	VM       string `json:"vm" example:"\"db\""`
	Snapshot string `json:"snapshot,omitempty"` // for a rollback, or a clone of one
	// Name is that of the clone or of the restored VM.
	Name string `json:"name,omitempty" example:"\"db-test\""`
	// Backup, Key and Replace are as for a restore.
	Backup  string `json:"backup,omitempty"`
	Key     string `json:"key,omitempty"`
	Replace bool   `json:"replace,omitempty"`
	// Header is that of a stream, for a restore from the caller's own backup.
	Header json.RawMessage `json:"header,omitempty"`
}

// Preview is what a clone, a rollback or a restore would lose or duplicate.
type Preview struct {
	// Lines name each loss and duplicate, in sentences for people.
	Lines []string `json:"lines,omitempty"`
	// Original is the VM that goes on beside the copy, if there is one. People should then get a
	// copy whose network cards are disconnected.
	Original string `json:"original,omitempty"`
	// CannotDisconnect is why the copy's cards can't be disconnected; empty if they can.
	CannotDisconnect string `json:"cannot_disconnect,omitempty"`
}

// PreviewCopy changes nothing. Hosts have it from release 0.4.0 on.
func (c *Client) PreviewCopy(ctx context.Context, r PreviewRequest) (Preview, error) {
	return post[Preview](ctx, c, "/v1/copies/preview", r)
}

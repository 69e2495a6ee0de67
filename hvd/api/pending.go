package api

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"strings"
)

// The values of Job.Kind for pending changes.
const (
	JobAddDisk = "add-disk"
	JobApply   = "apply"
)

// Reasons of events about pending changes.
const (
	ReasonPendingChanged Reason = "pending-changed" // a user made or withdrew one
	ReasonPendingApplied Reason = "pending-applied" // a user's start applied them
)

// PendingChange is a change of a VM that waits until a user starts it.
type PendingChange struct {
	// Field is its path in the definition, such as "memory_mib", or "disks.data" for a disk.
	Field string `json:"field"`
	// Line describes it, such as "memory from 2G to 4G". It has none of cloud-init's values.
	Line string `json:"line"`
	// Deletes is true if it deletes a disk.
	Deletes bool `json:"deletes,omitempty"`
}

// NewDisk is the body of a request for a pending disk.
type NewDisk struct {
	SizeBytes uint64 `json:"size_bytes"`
	Bus       string `json:"bus,omitempty"` // "virtio" or "sata"; empty: the VM's
}

// PendingText lists pending changes in one line.
func PendingText(list []PendingChange) string {
	lines := make([]string, len(list))
	for i, c := range list {
		lines[i] = c.Line
	}
	return strings.Join(lines, "; ")
}

func pendingPath(vm string) string { return vmPath(vm) + "/pending" }

// NextDefinition returns a VM's definition as it is once its pending changes are applied.
func (c *Client) NextDefinition(ctx context.Context, vm string) (def json.RawMessage, err error) {
	return def, c.call(ctx, http.MethodGet, pendingPath(vm), nil, &def)
}

// Stage is Redefine for the VM's next start. The patch applies to NextDefinition, which it returns.
func (c *Client) Stage(ctx context.Context, vm string, patch []byte) (def json.RawMessage, err error) {
	return def, c.call(ctx, http.MethodPatch, pendingPath(vm), patch, &def)
}

// StageDisk starts the job that reserves and zeroes a disk, which the VM gets at its next start.
func (c *Client) StageDisk(ctx context.Context, vm, disk string, d NewDisk) (Job, error) {
	return post[Job](ctx, c, pendingPath(vm)+"/disks/"+url.PathEscape(disk), d)
}

// StageDeletion has a disk deleted at the VM's next start.
func (c *Client) StageDeletion(ctx context.Context, vm, disk string) error {
	return c.call(ctx, http.MethodDelete, pendingPath(vm)+"/disks/"+url.PathEscape(disk), nil, nil)
}

// Withdraw withdraws the pending changes of these fields, or all if none is named.
func (c *Client) Withdraw(ctx context.Context, vm string, fields ...string) error {
	return c.call(ctx, http.MethodDelete, pendingPath(vm)+"?fields="+url.QueryEscape(strings.Join(fields, ",")), nil, nil)
}

// ApplyPending starts the job that shuts a guest down, applies its pending changes and starts it.
func (c *Client) ApplyPending(ctx context.Context, vm string) (j Job, err error) {
	return j, c.call(ctx, http.MethodPost, pendingPath(vm)+"/apply", nil, &j)
}

package api

import (
	"context"
)

// ESXiSource is a stopped VM on an ESXi host.
type ESXiSource struct {
	URL      string `json:"url"` // of its .vmx: https://HOST/folder/db/db.vmx?dsName=datastore1
	User     string `json:"user,omitempty"`
	Password string `json:"password,omitempty"`
	// Fingerprint is the SHA-256 of ESXi's certificate. Without it nothing is sent to ESXi, and the
	// error has the one to confirm as its host key.
	Fingerprint string `json:"fingerprint,omitempty"`
}

// ESXiImport has a host fetch a VM from ESXi, or resume that.
type ESXiImport struct {
	From        ESXiSource    `json:"from"`
	VM          string        `json:"vm,omitempty"` // default: made of its name on ESXi
	Options     ImportOptions `json:"options,omitzero"`
	SectorBytes int           `json:"sector_bytes,omitempty"` // of all disks; default: as they tell
}

// InspectESXi describes a VM on ESXi, and the VM that an import would make of it.
func (c *Client) InspectESXi(ctx context.Context, from ESXiSource) (ImportFound, error) {
	return post[ImportFound](ctx, c, "/v1/import/esxi/inspect", from)
}

// PlanESXi is InspectESXi with the options of an import. It changes nothing.
func (c *Client) PlanESXi(ctx context.Context, r ESXiImport) (ImportFound, error) {
	return post[ImportFound](ctx, c, "/v1/import/esxi/plan", r)
}

// ImportESXi defines the VM, and starts the job that fetches its disks.
func (c *Client) ImportESXi(ctx context.Context, r ESXiImport) (Job, error) {
	return post[Job](ctx, c, "/v1/import/esxi", r)
}

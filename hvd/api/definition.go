package api

import (
	"context"
	"encoding/json"
	"net/http"
)

// NIC is a network card of a VM.
type NIC struct {
	MAC  string `json:"mac"`
	VLAN int    `json:"vlan,omitempty"` // 0: its frames pass as they are
	MTU  int    `json:"mtu,omitempty"`  // in bytes; 0: the guest is told none
	// Disconnected is like a pulled cable: the guest sees no link, and no frame passes.
	Disconnected bool `json:"disconnected,omitempty"`
}

// CreateText makes a VM of its definition as a person wrote it: JSON in UTF-8, whose lines an error names.
func (c *Client) CreateText(ctx context.Context, definition []byte) (v VM, err error) {
	return v, c.call(ctx, http.MethodPost, "/v1/vms", definition, &v)
}

// Definition returns a VM's definition (volume.Definition), as Create takes it back.
func (c *Client) Definition(ctx context.Context, name string) (def json.RawMessage, err error) {
	return def, c.call(ctx, http.MethodGet, vmPath(name)+"/definition", nil, &def)
}

// Redefine changes a VM's definition by a JSON merge patch (RFC 7396), {"memory_mib": 4096} for instance, and returns it as it is
// then. Memory, processors, protection, network cards, boot, CD, cloud-init, CID and output rule change only while the VM is stopped; all but unprotected counts from the
// guest's next start on.
func (c *Client) Redefine(ctx context.Context, name string, patch []byte) (def json.RawMessage, err error) {
	return def, c.call(ctx, http.MethodPatch, vmPath(name)+"/definition", patch, &def)
}

// Rename is the body of a request to rename a VM.
type Rename struct {
	Name string `json:"name"` // the new name
}

// Rename gives a stopped VM a new name, and returns the VM. Its disks, MAC addresses and UUID stay,
// and VMs that start after it follow. The error has ReasonExists if the name is in use.
func (c *Client) Rename(ctx context.Context, old, name string) (VM, error) {
	return post[VM](ctx, c, vmPath(old)+"/rename", Rename{Name: name})
}

package server

import (
	"context"
	"encoding/json"
	"io"
	"net/http"

	"github.com/duet-ft/duet/hvd/api"
)

// written reads a body that a person may have written; what names it in an error.
func written(r *http.Request, what string) ([]byte, error) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, api.Errorf(http.StatusBadRequest, "%s: %v", what, err)
	}
	return body, nil
}

func (h *handler) create(ctx context.Context, r *http.Request) (api.VM, error) {
	body, err := written(r, "VM definition")
	if err != nil {
		return api.VM{}, err
	}
	vm, err := h.b.Create(ctx, body)
	if e := auditEntry(ctx); err == nil {
		e.VM, e.Action = vm.Name, "create VM "+vm.Name
	}
	return vm, err
}

func (h *handler) definition(ctx context.Context, r *http.Request) (json.RawMessage, error) {
	return h.b.Definition(ctx, r.PathValue("name"))
}

func (h *handler) redefine(ctx context.Context, r *http.Request) (json.RawMessage, error) {
	body, err := written(r, "VM definition")
	if err != nil {
		return nil, err
	}
	return h.b.Redefine(ctx, r.PathValue("name"), body)
}

// Renamer is a Backend that can rename VMs.
type Renamer interface {
	Rename(ctx context.Context, old, name string) (api.VM, error)
}

func serveRename(mux *http.ServeMux, cfg Config) {
	mux.HandleFunc("POST /v1/vms/{name}/rename", within(changeLimit, func(ctx context.Context, r *http.Request) (api.VM, error) {
		b, ok := cfg.Backend.(Renamer)
		if !ok {
			return api.VM{}, api.Errorf(http.StatusNotImplemented, "this host can't rename VMs")
		}
		var to api.Rename
		if err := json.NewDecoder(r.Body).Decode(&to); err != nil {
			return api.VM{}, api.Errorf(http.StatusBadRequest, `the body must be such as {"name": "web"}: %v`, err)
		}
		vm, err := b.Rename(ctx, r.PathValue("name"), to.Name)
		if err == nil {
			auditEntry(ctx).Action += " to " + vm.Name
		}
		return vm, err
	}))
}

package vms

import (
	"context"
	"net/http"
	"strings"

	"github.com/duet-ft/duet/hvd/api"
)

// Rename implements ops.RenameVM. The fleets see one VM disappear and another one appear, so a
// partner of any release follows when it next reads the volume.
func (s *Definitions) Rename(ctx context.Context, old string, to api.Rename) (api.VM, error) {
	name := to.Name
	if _, err := s.cfg.Volume.Definition(ctx, old); err != nil {
		return api.VM{}, err
	}
	if name = strings.TrimSpace(name); name == old {
		return s.VM(ctx, name)
	}
	if s.cfg.Fleet.Find(name) != nil { // RenameVM would interrupt that VM's zeroing.
		return api.VM{}, api.Refusef(http.StatusConflict, api.ReasonExists, "there is a VM %s already", name)
	}
	if err := s.cfg.Renaming(ctx, func() error { return s.cfg.Disks.RenameVM(ctx, old, name) }); err != nil {
		return api.VM{}, err
	}
	s.cfg.Report.Emit(api.EventCommand, api.ReasonRenamed, name, "old_name", old)
	if err := s.publish(ctx, name); err != nil {
		return api.VM{}, err
	}
	return s.VM(ctx, name)
}

package power

import (
	"context"
	"errors"
	"net/http"
	"os"
	"strings"

	"github.com/google/renameio/v2"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/volume"
)

// Drained reports whether the host is drained, by a user or by a shutdown.
func (s *Service) Drained() bool {
	_, err := os.Stat(hostcfg.DrainedPath(s.cfg.HostJSON))
	return err == nil || s.state().Drained
}

// Drain implements ops.DrainHost. VMs that can't leave don't prevent it: the others leave, and the
// answer names those that the user has to shut down.
func (s *Service) Drain(ctx context.Context, _ string, force bool) (api.Host, error) {
	if err := s.cfg.Gate.Ask(ctx, admit.Request{Action: admit.Drain, Force: force}).Err(); err != nil {
		return api.Host{}, err
	}
	stuck := s.stuck(ctx)
	err := renameio.WriteFile(hostcfg.DrainedPath(s.cfg.HostJSON), nil, 0o600)
	h, err := s.announceDrain(ctx, err, "/drain", pair.ReasonHostDrained)
	h.Stuck = stuck
	return h, err
}

// Undrain implements ops.UndrainHost.
func (s *Service) Undrain(ctx context.Context, _ string) (api.Host, error) {
	err := os.Remove(hostcfg.DrainedPath(s.cfg.HostJSON))
	if errors.Is(err, os.ErrNotExist) {
		return s.cfg.Host(ctx), nil
	}
	return s.announceDrain(ctx, err, "/undrain", api.ReasonHostUndrained)
}

// announceDrain makes a change of the drain's file durable, unless that change has failed with err,
// and sends action to the VMs' processes. One that isn't up yet reads the file when it starts.
func (s *Service) announceDrain(ctx context.Context, err error, action string, reason api.Reason) (api.Host, error) {
	if err == nil {
		err = hostcfg.SyncDir(hostcfg.DrainedPath(s.cfg.HostJSON))
	}
	if err != nil {
		return api.Host{}, api.Errorf(http.StatusInternalServerError, "the host can't keep that it is drained: %v", err)
	}
	s.cfg.Report.Emit(api.EventCommand, reason, "")
	eachVM(s, func(def volume.Definition) error { return s.command(ctx, def.Name, action) })
	return s.cfg.Host(ctx), nil
}

// stuck describes the VMs that can't leave this host now, or returns "" if all can.
func (s *Service) stuck(ctx context.Context) string {
	var chosen, alone []string
	vms, _ := s.cfg.VMs(ctx) // If the VMs aren't known, none runs.
	for _, v := range vms {
		switch {
		case !v.Live || v.Protected:
		case v.Unprotected:
			chosen = append(chosen, "VM "+v.Name)
		default:
			alone = append(alone, "VM "+v.Name)
		}
	}
	var lines []string
	if len(chosen) > 0 {
		lines = append(lines, strings.Join(chosen, ", ")+" can't leave, as a user wants it to run without a copy")
	}
	if err := s.cfg.Gate.Check(ctx, admit.Evacuate); err != nil && len(alone) > 0 {
		lines = append(lines, strings.Join(alone, ", ")+" can't leave, as "+err.Error())
	}
	if len(lines) == 0 {
		return s.cfg.Gate.Ask(ctx, admit.Request{Action: admit.LeaveMirror}).Text
	}
	return strings.Join(lines, "; ") + ": shut down what stays"
}

package daemon

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"

	"github.com/google/renameio/v2"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/fleet"
	"github.com/duet-ft/duet/hvd/hostcfg"
)

// Drain implements ops.DrainHost and ops.UndrainHost. What is asked for is kept in a file beside host.json, which the VMs' processes read
// when they start; those that run are told.
func (d *instance) Drain(ctx context.Context, on, force bool) (api.Host, error) {
	if err := d.power.mayChangeDrain(); err != nil {
		return api.Host{}, err
	}
	path := hostcfg.DrainedPath(d.opt.Config)
	action, reason := "/drain", pair.ReasonHostDrained
	var err error
	stuck := ""
	if on {
		if err := d.mayDrain(ctx); err != nil && !force {
			return api.Host{}, err
		}
		stuck = d.stuck(ctx)
		err = renameio.WriteFile(path, nil, 0o600)
	} else {
		action, reason = "/undrain", api.ReasonHostUndrained
		if err = os.Remove(path); errors.Is(err, os.ErrNotExist) {
			return d.Host(ctx), nil
		}
	}
	if err == nil { // it counts for the next boot, also if the power fails in a moment
		err = hostcfg.SyncDir(path)
	}
	if err != nil {
		return api.Host{}, api.Errorf(http.StatusInternalServerError, "the host can't keep that it is drained: %v", err)
	}
	d.report.Emit(api.EventCommand, reason, "")
	ctx, cancel := context.WithTimeout(ctx, fleet.AskLimit)
	defer cancel()
	d.fleet.Each(func(v *fleet.VM) { _, _ = v.Socket.Do(ctx, http.MethodPost, action) }) // one that isn't up yet reads the file
	h := d.Host(ctx)
	h.Stuck = stuck
	return h, nil
}

// drained reports whether the host is: for a user, or until it has powered off.
func (d *core) drained() bool { return d.settings.drained() || d.drainedToShutDown.Load() }

// stuck says which VMs can't leave this host, as things are; empty if all can. The host is drained all the same: what can leave does,
// and what stays is to be shut down.
func (d *core) stuck(ctx context.Context) string {
	var chosen, alone []string
	vms, _ := d.VMs(ctx) // if they aren't known, none runs
	for _, now := range vms {
		switch {
		case !now.Live || now.Protected: // a copy follows, and goes on
		case now.Unprotected:
			chosen = append(chosen, "VM "+now.Name)
		default:
			alone = append(alone, "VM "+now.Name)
		}
	}
	var lines []string
	if len(chosen) > 0 {
		lines = append(lines, strings.Join(chosen, ", ")+" can't leave, as a user wants it to run without a copy")
	}
	if why := d.noRefuge(); why != "" && len(alone) > 0 {
		lines = append(lines, strings.Join(alone, ", ")+" can't leave, as "+why)
	}
	if len(lines) == 0 {
		return d.onlyCopy(ctx)
	}
	return strings.Join(lines, "; ") + ": shut down what stays"
}

// noRefuge says why no VM gets a copy on another host now; empty if it does.
func (d *core) noRefuge() string {
	peer, link := d.config().Peer, d.link.State()
	switch {
	case peer == nil:
		return "there is no other host"
	case !link.Up():
		return fmt.Sprintf("host %s isn't there (%s)", peer.Name, link.Session)
	case link.Partner != nil && link.Partner.Drained:
		return fmt.Sprintf("host %s is drained, too", peer.Name)
	}
	return ""
}

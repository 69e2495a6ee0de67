package vmproc

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/driver"
	"github.com/duet-ft/duet/hvd/volume"
)

// What the two copies of a VM have in common changes only while the VM is
// stopped, and this process may have read the definition before that. It then
// ends, and the next one reads it anew: when the daemon says that there is a
// change, before it would boot the guest, and when it gets a copy of the other
// host's guest.

// renewLimit bounds a look at the definition. A state transfer needs one, which is a login and
// dozens of commands, also on a NAS that takes a second for each.
const renewLimit = 2 * time.Minute

// alike says whether copies by these definitions fit each other. What is only
// looked at as the guest boots is read then, see load.
func alike(a, b volume.Definition) bool {
	return a.Hardware() == b.Hardware()
}

// renewAnswer is how long the daemon is kept waiting. A look takes a login, which may last longer than the daemon's patience.
const renewAnswer = time.Second

// serveRenew has the process end if its definition is outdated and it has no
// copy of the guest. A look that takes long goes on behind the answer, until the volume is back.
func (p *Process) serveRenew(w http.ResponseWriter, _ *http.Request) {
	done := make(chan error, 1)
	asked := time.Now()
	go func() {
		p.renewing.Lock()
		defer p.renewing.Unlock()
		_, err := p.renew(p.life, pair.Standby)
		// Once the daemon has its answer, it doesn't ask again.
		for p.life.Err() == nil && err != nil && time.Since(asked) > renewAnswer/2 {
			time.Sleep(renewAnswer)
			_, err = p.renew(p.life, pair.Standby)
		}
		done <- err
	}()
	select {
	case err := <-done:
		if err != nil {
			refuse(w, http.StatusServiceUnavailable, api.ReasonUnavailable, err.Error())
			return
		}
	case <-time.After(renewAnswer):
	}
	api.WriteJSON(w, struct{}{})
}

// renew ends the process if its definition or its disks are outdated, in these roles.
func (p *Process) renew(ctx context.Context, in ...pair.Role) (outdated bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, renewLimit)
	defer cancel()
	now, err := p.look(ctx)
	if err != nil || alike(now.Definition, p.def) && p.hasDisks(now) {
		return false, err
	}
	select {
	case p.calls <- func(d *driver.Driver) {
		if slices.Contains(in, d.Role()) && !d.Booting() {
			p.say(driver.ErrOutdated.Error())
			d.End()
		}
	}:
		return true, nil
	case <-ctx.Done():
		return true, ctx.Err()
	}
}

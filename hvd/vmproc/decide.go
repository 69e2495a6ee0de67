package vmproc

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/driver"
)

// decisionLimit is how long a user waits for the end of a switchover or a stop. Normally it takes a heartbeat or two, and longer when the
// volume doesn't answer for the arbiter block.
const decisionLimit = 8 * time.Second

// handOver is the switchover that the daemon of an unfit host asks for.
const handOver = "hand-over"

// commands are what a user can tell a copy, by their names in the API's routes. The texts follow the VM's name in an answer: what the
// command does, that it can't begin, and that it was given up.
var commands = map[string]struct {
	verb              pair.Verb
	does, cant, hasnt string
}{
	"start":         {pair.Start, "starts", "doesn't start", ""},
	"force-start":   {pair.ForceStart, "starts", "doesn't start", ""},
	"stop":          {pair.Stop, "is switched off", "", "is not switched off"},
	"switchover":    {pair.Switchover, "changes hosts", "can't change hosts", "has not changed hosts"},
	handOver:        {pair.Switchover, "changes hosts", "can't change hosts", "has not changed hosts"},
	"test-failover": {pair.TestFailover, "changes hosts", "can't change hosts", "has not changed hosts"},
	"volume-cut":    {verb: pair.VolumeCut},
	"drain":         {verb: pair.Drain},
	"undrain":       {verb: pair.Undrain},
	"park":          {verb: pair.Park},
	"unpark":        {verb: pair.Unpark},
	"park-now":      {verb: pair.ParkNow},
	"unprotect":     {verb: pair.Unprotect},
	"protect":       {verb: pair.Protect},
}

// serveCommand has the loop begin what a user wants, and answers when it is done, or can't be.
func (p *Process) serveCommand(name string) http.HandlerFunc {
	c := commands[name]
	return func(w http.ResponseWriter, r *http.Request) {
		if p.copy.Get().Over { // a user who has just stopped the VM may ask before the next process is there
			refuse(w, http.StatusServiceUnavailable, api.ReasonUnavailable, fmt.Sprintf("VM %q's process starts anew; try again in a moment", p.def.Name))
			return
		}
		if (c.verb == pair.Start || c.verb == pair.ForceStart) && p.hurry() {
			api.WriteJSON(w, p.status())
			return
		}
		ctx, cancel := context.WithTimeout(r.Context(), decisionLimit)
		defer cancel()
		decided := make(chan error, 1)
		select {
		case p.calls <- func(d *driver.Driver) {
			p.news.handingOver = name == handOver
			d.Command(c.verb, func(err error) { decided <- err })
			p.news.handingOver = false
		}:
		case <-ctx.Done():
			refuse(w, http.StatusServiceUnavailable, api.ReasonUnavailable, fmt.Sprintf("VM %q's process is busy; try again", p.def.Name))
			return
		}
		select {
		case err := <-decided:
			if err != nil {
				var no *driver.Refusal
				errors.As(err, &no)
				what := map[bool]string{false: c.cant, true: c.hasnt}[no.Begun]
				api.WriteError(w, api.Refusef(http.StatusConflict, no.Reason,
					"VM %q %s: %s", p.def.Name, what, p.peer.Load().names.Replace(no.Why)))
				return
			}
			api.WriteJSON(w, p.status())
		case <-ctx.Done():
			refuse(w, http.StatusGatewayTimeout, api.ReasonUndecided, fmt.Sprintf(
				"whether VM %q %s isn't decided yet, because the volume doesn't answer; the events say how it ends", p.def.Name, c.does))
		}
	}
}

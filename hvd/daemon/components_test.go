package daemon

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/service"
)

// hasComponent waits until each client's status has such a component, whatever its texts.
func (h *host) hasComponent(t *testing.T, want api.Component, clients ...*api.Client) {
	t.Helper()
	for _, c := range clients {
		h.eventually(t, fmt.Sprintf("the status has %+v", want), func() bool {
			s, _ := c.Status(t.Context())
			return slices.ContainsFunc(s.Components, func(c api.Component) bool {
				return c.Kind == want.Kind && c.Host == want.Host && c.State == want.State && c.Reason == want.Reason
			})
		})
	}
}

// TestComponentsOfBothHosts has the services of host b report trouble, which both hosts must show.
func TestComponentsOfBothHosts(t *testing.T) {
	a, _, ca, cb := scripted(t, func(t *testing.T, h *host) {
		if !strings.Contains(string(h.config(t)), `{"name": "b", "peer"`) {
			return
		}
		mux := http.NewServeMux()
		mux.HandleFunc("GET /v1/update", func(w http.ResponseWriter, _ *http.Request) {
			api.WriteJSON(w, api.Update{Failed: true, Last: "0.3.0 is set aside"})
		})
		mux.HandleFunc("GET /v1/clock/check", func(w http.ResponseWriter, _ *http.Request) {
			api.WriteJSON(w, []api.Finding{{What: "clock", Grade: api.Missing, Line: "9s behind"}})
		})
		for _, name := range []string{"update", "clock"} {
			l, err := service.Listen(h.opt.Services, name)
			if err != nil {
				t.Fatal(err)
			}
			s := &http.Server{Handler: mux}
			go s.Serve(l)
			t.Cleanup(func() { s.Close() })
		}
	})
	for _, want := range []api.Component{
		{Kind: api.ComponentUpdate, Host: "b", State: api.StateWarning, Reason: api.ReasonUpdateFailed},
		{Kind: api.ComponentClock, Host: "b", State: api.StateWarning, Reason: api.ReasonClockUnsynced},
		{Kind: api.ComponentUpdate, Host: "a", State: api.StateOK},
		{Kind: api.ComponentPath, Host: "a", State: api.StateOK},
		{Kind: api.ComponentSpace, State: api.StateOK},
	} {
		a.hasComponent(t, want, ca, cb)
	}
}

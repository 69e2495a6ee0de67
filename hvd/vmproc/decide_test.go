package vmproc

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/warden"
)

// TestServeCommand asks a copy that holds nothing for what it can't do: the answer says why, by a code, too.
func TestServeCommand(t *testing.T) {
	p := guarded(t, warden.Config{Host: &hostcfg.Config{Name: "a"}})
	p.def.Name, p.def.UUID = "db", "01000000-0000-0000-0000-000000000000"
	d := withDriver(t, p)
	d.Tick()
	ask := func(name string) (status int, line string, reason pair.Reason) {
		t.Helper()
		answered := make(chan struct{})
		w := httptest.NewRecorder()
		go func() {
			p.serveCommand(name)(w, httptest.NewRequest(http.MethodPost, "/v1/vm/"+name, nil))
			close(answered)
		}()
		for waits := true; waits; {
			select {
			case f := <-p.calls:
				f(d)
			case <-answered:
				waits = false
			}
		}
		var body struct {
			Error  string
			Reason pair.Reason
		}
		if err := json.Unmarshal(w.Body.Bytes(), &body); err != nil {
			t.Fatal(err)
		}
		return w.Code, body.Error, body.Reason
	}
	for _, c := range []struct {
		name   string
		status int
		line   string
		reason pair.Reason
	}{
		{"switchover", http.StatusConflict, `VM "db" can't change hosts: it doesn't run here (this copy is standby): ask the host that it runs on`, pair.ReasonRunsElsewhere},
		{"drain", http.StatusOK, "", ""},
		{"start", http.StatusConflict, `VM "db" doesn't start: this host is drained; undrain it, or start the VM on the other host`, pair.ReasonHostDrained},
		{"force-start", http.StatusConflict, `VM "db" doesn't start: this host is drained; undrain it first`, pair.ReasonHostDrained},
	} {
		if status, line, reason := ask(c.name); status != c.status || line != c.line || reason != c.reason {
			t.Errorf("%s: status %d, %q (%s); want %d, %q (%s)", c.name, status, line, reason, c.status, c.line, c.reason)
		}
	}
	d.End()
	w := httptest.NewRecorder()
	if p.serveCommand("stop")(w, httptest.NewRequest(http.MethodPost, "/v1/vm/stop", nil)); w.Code != http.StatusServiceUnavailable {
		t.Errorf("a process that ends answers %d", w.Code)
	}
}

package daemon

import (
	"fmt"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
)

func TestBrokenMailIsNoWarning(t *testing.T) {
	a, b, ca, cb := scripted(t)
	for _, vm := range []string{"db", "web"} {
		a.script(t, vm, api.VM{Role: "primary", Live: true, Protected: true})
		b.script(t, vm, api.VM{Role: "secondary"})
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			io.WriteString(conn, "554 no service\r\n")
			conn.Close()
		}
	}()
	a.eventually(t, "a pair without channels is fine, and is told", func() bool {
		s, _ := ca.Status(t.Context())
		return s.NoAlerts && s.Grade == api.Fine
	})
	patch := fmt.Appendf(nil, `{"alerts": {"mail": {"server": %q, "from": "a@example.org", "to": ["b@example.org"]}}}`, l.Addr())
	if _, err := ca.ChangeSettings(t.Context(), patch, api.SettingsChange{}); err != nil {
		t.Fatal(err)
	}
	if list, err := ca.TestAlerts(t.Context()); err != nil || list[0].Error == "" {
		t.Fatalf("%+v, %v", list, err)
	}
	a.hasComponent(t, api.Component{Kind: api.ComponentAlerts, Host: "a", State: api.StateFailed, Reason: api.ReasonAlertsUndelivered}, ca, cb)
	if s, err := ca.Status(t.Context()); err != nil || s.NoAlerts || s.Grade != api.Missing || !strings.Contains(s.More, "by mail fail") {
		t.Errorf("%+v, %v", s, err)
	}
}

package daemon

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api/service"
)

// TestPartnerIsDrainedAndRestarted asks host a for all of it, and looks at what host b does.
func TestPartnerIsDrainedAndRestarted(t *testing.T) {
	a, b, ca, cb := scripted(t, canPowerOff)
	l, err := service.Listen(b.opt.Services, "update")
	if err != nil {
		t.Fatal(err)
	}
	updater := http.NewServeMux()
	updater.HandleFunc("POST /v1/update/restart", func(w http.ResponseWriter, r *http.Request) {
		io.WriteString(w, `{"waits": "b got ?`+r.URL.RawQuery+`."}`)
	})
	defer l.Close()
	go http.Serve(l, updater)
	client := http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", service.Socket(a.opt.Services, service.Host))
	}, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	defer client.CloseIdleConnections()
	post := func(path, want string) {
		t.Helper()
		var body []byte
		a.eventually(t, path+" succeeds", func() bool {
			r, err := client.Post("https://localhost/v1/host/"+path, "application/json", nil)
			if err != nil {
				return false
			}
			defer r.Body.Close()
			body, err = io.ReadAll(r.Body)
			return err == nil && r.StatusCode == http.StatusOK
		})
		if !strings.Contains(string(body), want) {
			t.Errorf("%s: %s, want %s", path, body, want)
		}
	}
	for _, action := range []string{"drain", "undrain"} {
		post(action+"?host=b", `"b"`)
		here, errHere := ca.Host(t.Context())
		there, errThere := cb.Host(t.Context())
		if errHere != nil || errThere != nil || here.Drained || there.Drained != (action == "drain") {
			t.Errorf("after %s, a is drained: %t (%v), and b: %t (%v)", action, here.Drained, errHere, there.Drained, errThere)
		}
	}
	post("restart?host=b", "b got ?.")
	post("restart?host=b&force=1", "b got ?force=1.")
}

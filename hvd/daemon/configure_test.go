package daemon

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/define"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/checkup"
	"github.com/duet-ft/duet/hvd/hostkey"
	"github.com/duet-ft/duet/image/tier"
)

// configurable prepares a pair whose hosts keep their addresses over restarts.
func configurable(t *testing.T) (a, b *host) {
	t.Helper()
	a, b = both(t)
	for _, h := range []*host{a, b} {
		h.nics = []checkup.NIC{{Name: "eth0", MAC: "52:54:00:00:00:01", Use: "management"}, {Name: "eth2", MAC: "52:54:00:00:00:03"}}
		h.opt.Listen = func(bool) (net.Listener, error) { return net.Listen("tcp", fmt.Sprintf("%s:%d", h.at, api.Port)) }
	}
	return a, b
}

// awaitSettings waits until the host's settings meet a condition.
func (h *host) awaitSettings(t *testing.T, token, what string, cond func(api.Settings) bool) *api.Client {
	t.Helper()
	c := api.Dial(api.Config{Address: h.at, Token: token})
	t.Cleanup(c.Close)
	h.eventually(t, what, func() bool {
		s, err := c.Settings(t.Context(), "")
		return err == nil && cond(s)
	})
	return c
}

func has(text string) func(api.Settings) bool {
	return func(s api.Settings) bool {
		b, _ := json.Marshal(s.Fields) // compacts it
		return strings.Contains(string(b), text)
	}
}

func change(t *testing.T, c *api.Client, host, patch string) api.Settings {
	t.Helper()
	s, err := c.ChangeSettings(t.Context(), json.RawMessage(patch), api.SettingsChange{Host: host})
	if err != nil {
		t.Fatalf("%.80s: %v", patch, err)
	}
	return s
}

func (h *host) awaitReady(t *testing.T, token string) *api.Client {
	t.Helper()
	c := h.awaitSettings(t, token, "the API", has(""))
	h.eventually(t, "a session and the volume", func() bool {
		now, err := c.Host(t.Context())
		return err == nil && now.Session == "ok" && now.Volume == "ok"
	})
	return c
}

func (h *host) awaitConfirmed(t *testing.T, c *api.Client, host string) {
	t.Helper()
	h.eventually(t, "the confirmation", func() bool {
		s, err := c.ConfirmSettings(t.Context(), host)
		return err == nil && s.Unconfirmed == nil
	})
}

func TestPairsSettingsReachAHostThatWasOff(t *testing.T) {
	a, b := configurable(t)
	a.format(t)
	a.start(t)
	endB := b.start(t)
	onA := a.awaitReady(t, "s3cret")
	if s := change(t, onA, "", `{"ntp": ["192.0.2.1"], "ups": {"server": "192.0.2.7", "name": "ups"}}`); s.Note != "" || s.Restart != nil {
		t.Errorf("got %+v", s)
	}
	if onB, err := onA.Settings(t.Context(), "b"); err != nil || onB.Host != "b" || !has(`"ntp":["192.0.2.1"]`)(onB) || has("ups")(onB) {
		t.Errorf("b has %s, %v; want the time server, and no UPS", onB.Fields, err)
	}
	endB()
	const token = "0123456789abcdef0123"
	s := change(t, onA, "", `{"token": "`+token+`", "password": "correct horse", "ntp": null}`)
	if !strings.Contains(s.Note, "host b gets the pair's settings later") || has(token)(s) || !slices.Equal(s.Secrets, []string{"password", "token"}) {
		t.Errorf("got %+v with %s", s, s.Fields)
	}
	if _, err := onA.Host(t.Context()); err == nil {
		t.Error("the old token still works")
	}
	b.start(t)
	b.eventually(t, "b has the password", func() bool { return readPassword(b.opt.Password) == "correct horse" })
	b.awaitSettings(t, token, "b has the token, and no time server", func(s api.Settings) bool { return !has("ntp")(s) })
}

func TestVolumeIsSetOnce(t *testing.T) {
	tier.In(t, "slow")
	a, b := configurable(t)
	a.format(t)
	a.start(t)
	b.start(t)
	c := a.awaitReady(t, "s3cret")
	change(t, c, "b", `{"volume": {"portal": "192.0.2.2"}}`)
	a.awaitConfirmed(t, c, "b")
	a.awaitSettings(t, "s3cret", "a has followed, and confirmed that itself", func(s api.Settings) bool {
		return has("192.0.2.2:")(s) && s.Unconfirmed == nil && strings.Contains(string(a.config(t)), "192.0.2.2:")
	})
}

func TestChangeWaitsForVMsToLeave(t *testing.T) {
	a, _ := configurable(t)
	if _, err := define.Create(t.Context(), a.format(t), definition("db", 64)); err != nil {
		t.Fatal(err)
	}
	end := a.start(t)
	c := a.awaitSettings(t, "s3cret", "the API", has(""))
	live := func() bool { vm, err := c.VM(t.Context(), "db"); return err == nil && vm.Live }
	a.eventually(t, "db runs", live)
	s := change(t, c, "", `{"mtu": 9000, "stall_limit_ms": 800, "ntp": ["192.0.2.1"]}`)
	if file := string(a.config(t)); !slices.Equal(s.Restart, []string{"mtu", "stall_limit_ms"}) || s.Unconfirmed.SecondsLeft != nil ||
		strings.Contains(file, "mtu") || !strings.Contains(file, "ntp") {
		t.Errorf("got %+v, and host.json has %s", s, file)
	}
	if _, err := c.ChangeSettings(t.Context(), json.RawMessage(`{"name": "c"}`), api.SettingsChange{}); err == nil || !strings.Contains(err.Error(), "drain") {
		t.Errorf("a new name: %v", err)
	}
	if _, err := c.RestartHost(t.Context(), ""); err == nil || !strings.Contains(err.Error(), "program update") || !live() {
		t.Errorf("the restart isn't left to the program that moves VMs away: %v", err)
	}
	end()
	a.start(t)
	a.eventually(t, "db waits for the confirmation", func() bool {
		vm, err := c.VM(t.Context(), "db")
		return err == nil && strings.Contains(vm.Error, "waits for its confirmation")
	})
	a.awaitConfirmed(t, c, "")
	a.eventually(t, "db runs again", live)
	if file := string(a.config(t)); !strings.Contains(file, `"mtu": 9000`) || !strings.Contains(file, `"stall_limit_ms": 800`) {
		t.Errorf("host.json has %s", file)
	}
}

func TestPartnerLearnsTheNewName(t *testing.T) {
	a, b := configurable(t)
	a.format(t)
	a.start(t)
	b.start(t)
	onB := b.awaitReady(t, "s3cret")
	change(t, onB, "a", `{"name": "left"}`)
	b.eventually(t, "a session with left", func() bool {
		s, err := onB.Settings(t.Context(), "left")
		return err == nil && s.Host == "left"
	})
}

func TestPasswordAndCertificateChangeAtOnce(t *testing.T) {
	a, _ := configurable(t)
	a.format(t)
	if err := os.WriteFile(a.opt.Password, []byte("from the screen\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	a.start(t)
	c := a.awaitSettings(t, "s3cret", "the API", has(""))
	var shown []byte
	browser := func() func(method, path, body string) int {
		jar, _ := cookiejar.New(nil) // it fails only with options
		client := http.Client{Jar: jar, Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
		return func(method, path, body string) int {
			r, _ := http.NewRequest(method, fmt.Sprintf("https://%s:%d/v1/%s", a.at, api.Port, path), strings.NewReader(body))
			r.Header.Set("Duet-Page", "1")
			answer, err := client.Do(r)
			if err != nil {
				return 0
			}
			defer answer.Body.Close()
			_, _ = io.Copy(io.Discard, answer.Body)
			shown = answer.TLS.PeerCertificates[0].Raw
			return answer.StatusCode
		}
	}
	owner, other := browser(), browser()
	got := []int{
		owner("POST", "session", `{"password": "from the screen"}`), other("POST", "session", `{"password": "from the screen"}`),
		owner("PATCH", "host/settings", `{"password": "my own password"}`), owner("GET", "host", ""), other("GET", "host", ""),
	}
	if want := []int{200, 200, 200, 200, 401}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	change(t, c, "", `{"vlan": 7}`)
	a.eventually(t, "the session outlives the instance", func() bool { return owner("POST", "host/settings/confirm", "") == 200 })

	own := shown
	cert, err := hostkey.BrowserCertificate(hostkey.New())
	key, keyErr := x509.MarshalPKCS8PrivateKey(cert.PrivateKey)
	if err := errors.Join(err, keyErr); err != nil {
		t.Fatal(err)
	}
	change(t, c, "", fmt.Sprintf(`{"certificate": %q}`, slices.Concat(
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}), pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Certificate[0]}))))
	if owner("GET", "host", ""); !slices.Equal(shown, cert.Certificate[0]) {
		t.Error("browsers don't get the new certificate")
	}
	change(t, c, "", `{"certificate": null}`)
	if owner("GET", "host", ""); !slices.Equal(shown, own) {
		t.Error("browsers don't get the host's own certificate again")
	}
}

func TestFirstVolume(t *testing.T) {
	h := newHost(t, "")
	h.opt.Token = filepath.Join(h.dir, "token")
	h.start(t)
	address := <-h.addr
	token, err := hostkey.LoadOrMakeToken(h.opt.Token)
	if err != nil {
		t.Fatal(err)
	}
	c, ctx := api.Dial(api.Config{Address: address, Token: token}), t.Context()
	defer c.Close()
	unit := json.RawMessage(`{"portal": "192.0.2.1", "target": "iqn.2026-01.example:duet"}`)
	use := json.RawMessage(`{"volume": ` + string(unit) + `}`)
	if _, err := c.ChangeSettings(ctx, use, api.SettingsChange{}); err == nil || !strings.Contains(err.Error(), "duet volume format") {
		t.Errorf("a unit that isn't formatted: %v", err)
	}
	block, other := make([]byte, 512), h.mem.Session("other")
	for _, want := range []string{api.ContentForeign, api.ContentEmpty} {
		block[9] ^= 1
		if err := other.Write(ctx, 3, block); err != nil {
			t.Fatal(err)
		}
		if check, err := c.CheckUnit(ctx, unit); err != nil || check.Content != want || check.OK != (want == api.ContentEmpty) {
			t.Errorf("got %q, %v; want %s", check.Content, err, want)
		}
		if check, err := c.FormatUnit(ctx, unit); (err == nil && check.Content == api.ContentDuet) != (want == api.ContentEmpty) {
			t.Errorf("format of a unit that is %s: %q, %v", want, check.Content, err)
		}
	}
	if s, err := c.ChangeSettings(ctx, use, api.SettingsChange{}); err != nil || s.Restart != nil || s.Unconfirmed != nil {
		t.Fatalf("got %+v, %v", s, err)
	}
	h.eventually(t, "the volume", func() bool { now, err := c.Host(ctx); return err == nil && now.Volume == "ok" })
	if n := h.count("API key fingerprint"); n != 1 {
		t.Errorf("the daemon has started %d times", n)
	}
}

package nativetest

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/apitest"
	"github.com/duet-ft/duet/hvd/api/service"
	"github.com/duet-ft/duet/hvd/daemon/esxitest"
	"github.com/duet-ft/duet/image/lab"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/target"
	"github.com/duet-ft/duet/image/tier"
)

// apiTour asks a pair for everything, and holds each answer against the OpenAPI document.
type apiTour struct {
	ctx  context.Context
	t    *testing.T
	pair *pairlab.Pair
	on   map[string]apitest.Client // by host
}

// TestOpenAPI wants a success of each route of the daemon. The programs beside it, which native
// hosts lack, have a TestOpenAPI of their own.
func TestOpenAPI(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	ctx, pair := startPair(t, pairlab.Config{})
	check(t, awaitSession(ctx, pair))
	document := apitest.Load(t, "../../../appliance/manual/openapi.json")
	tour := newTour(ctx, t, pair, document)
	tour.look()
	tour.users()
	tour.alerts()
	tour.disks()
	tour.cd()
	tour.esxi()
	tour.guest()
	tour.backups()
	tour.units()
	tour.settings()
	tour.hosts()
	for _, route := range document.Untried() {
		// The model guest has neither screen nor vsock: see TestOpenAPIStreams of hvd/daemon/server.
		lacking := strings.HasSuffix(route, "/screen") || strings.Contains(route, "/vsock/")
		// A restart needs the updater: see TestPartnerIsDrainedAndRestarted of hvd/daemon.
		lacking = lacking || route == "POST /v1/host/restart"
		if !lacking && !ofMirror(route) && !slices.Contains(service.Names, strings.Split(route+"/", "/")[2]) {
			t.Errorf("%s has never succeeded", route)
		}
	}
}

func newTour(ctx context.Context, t *testing.T, pair *pairlab.Pair, document *apitest.Document) apiTour {
	tour := apiTour{ctx, t, pair, map[string]apitest.Client{}}
	for _, host := range pairlab.Names {
		c := browser(t, pair)
		c.Jar = nil
		tour.on[host] = apitest.Client{T: t, Document: document, URL: urlOf(pair, host, ""), Do: func(r *http.Request) (*http.Response, error) {
			if r.Header.Get("Authorization") == "" {
				r.Header.Set("Authorization", "Bearer "+pair.Token())
			}
			r.Close = r.Header.Get("Upgrade") == "" // the API restarts on the way
			return c.Do(r.WithContext(ctx))
		}}
	}
	return tour
}

// look reads all that tells how the pair is.
func (a apiTour) look() {
	for _, c := range a.on {
		for path := range strings.FieldsSeq("status host host/check vms vms/" + pairlab.Guest + " events outages disks users audit alerts") {
			c.Want(200, "GET /v1/"+path, "")
		}
	}
}

// soon repeats a request until the host no longer refuses it.
func (a apiTour) soon(host, request, body string, header ...string) (answer []byte) {
	a.t.Helper()
	check(a.t, a.pair.Wait(a.ctx, 100*time.Millisecond, request, func(context.Context) (bool, string) {
		var status int
		status, answer = a.on[host].Ask(request, body, header...)
		return status != 409 && status != 503, string(answer)
	}))
	return answer
}

func (a apiTour) users() {
	c := a.on["a"]
	const token = "the-token-of-a-viewer"
	c.Want(200, "POST /v1/users", `{"name": "vera", "role": "viewer", "token": "`+token+`"}`)
	c.Want(409, "POST /v1/users", `{"name": "vera", "role": "operator"}`)
	c.Want(200, "GET /v1/users", "")
	c.Want(200, "GET /v1/status", "", "Authorization", "Bearer "+token)
	c.Want(200, "GET /v1/openapi.json", "", "Authorization", "Bearer "+token)
	c.Want(403, "GET /v1/users", "", "Authorization", "Bearer "+token)
	c.Want(200, "POST /v1/session", `{"password": "`+token+`"}`, "Duet-Page", "1")
	c.Want(200, "DELETE /v1/session", "", "Duet-Page", "1")
	c.Want(200, "POST /v1/account", `{"new_password": "her first one"}`, "Authorization", "Bearer "+token)
	c.Want(200, "GET /v1/login-policy", "")
	c.Want(200, "POST /v1/login-policy", `{"require_totp": false}`)
	c.Want(200, "POST /v1/account/totp", "", "Authorization", "Bearer "+token)
	c.Want(200, "POST /v1/users/vera/account", `{"new_password": "her second one"}`)
	inSession := c
	inSession.Do = browser(a.t, a.pair).Do // keeps the cookie
	inSession.Want(200, "POST /v1/session", `{"name": "vera", "password": "her second one"}`, "Duet-Page", "1")
	var desk api.User
	check(a.t, json.Unmarshal(inSession.Want(200, "POST /v1/account/logins", `{"computer": "desk"}`, "Duet-Page", "1"), &desk))
	c.Want(200, "DELETE /v1/account/logins/"+desk.Name, "", "Authorization", "Bearer "+token)
	c.Want(200, "DELETE /v1/users/vera", "")
	c.Want(404, "DELETE /v1/users/vera", "")
	c.Want(401, "GET /v1/status", "", "Authorization", "Bearer "+token)
	c.Want(503, "GET /v1/clock", "")
}

func (a apiTour) alerts() {
	hook := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer hook.Close()
	c, url := a.on["a"], strings.Replace(hook.URL, "127.0.0.1", lab.TargetIP, 1)
	c.Want(200, "POST /v1/alerts/acknowledge", "{}")
	c.Want(200, "POST /v1/volume/accept", "")
	c.Want(409, "POST /v1/alerts/test", "{}")
	c.Want(200, "PATCH /v1/host/settings", `{"alerts": {"webhook": {"url": "`+url+`/s3cret"}}}`)
	c.Want(200, "POST /v1/alerts/test", "{}")
	c.Want(200, "GET /v1/alerts", "")
	c.Want(200, "PATCH /v1/host/settings", `{"alerts": null}`)
	log := string(a.on["b"].Want(200, "GET /v1/audit", ""))
	if !strings.Contains(log, "change settings: alerts") || strings.Contains(log, "s3cret") {
		a.t.Errorf("the audit log on the other host: %s", log)
	}
}

func (a apiTour) esxi() {
	c, from := a.on["a"], esxitest.Start(a.t).Source
	from.URL = strings.Replace(from.URL, "127.0.0.1", lab.TargetIP, 1)
	source, _ := json.Marshal(from)
	c.Want(409, "POST /v1/import/esxi/inspect", `{"url": "`+from.URL+`"}`)
	c.Want(200, "POST /v1/import/esxi/inspect", string(source))
	c.Want(200, "POST /v1/import/esxi/plan", `{"from": `+string(source)+`}`)
	var j api.Job
	check(a.t, json.Unmarshal(a.soon("a", "POST /v1/import/esxi", `{"vm": "fetched", "from": `+string(source)+`}`), &j))
	c.Want(200, "DELETE /v1/jobs/"+j.ID, "")
	a.soon("a", "DELETE /v1/vms/fetched", "")
}

func (a apiTour) disks() {
	const vm, disk = "/v1/vms/second", "/v1/vms/second/disks/"
	c, raw := a.on["a"], []string{"Content-Type", "application/octet-stream"}
	c.Want(400, "POST /v1/vms", `{"name": "new", "memory": "much"}`)
	c.Want(200, "POST /v1/vms", `{"name": "new", "memory_mib": 32, "start": {"delay": "1s"}, "cloud_init": {"hostname": "new"},
		"disks": [{"name": "root", "size_bytes": 1048576, "state": "to-import"}]}`)
	a.soon("a", "POST /v1/vms/new/rename", `{"name": "second"}`)
	c.Want(200, "GET "+vm+"/definition", "")
	c.Want(200, "PATCH "+vm+"/definition", `{"start": null, "cmdline": "quiet"}`)
	a.look()
	image := make([]byte, 4096) // with a partition table
	copy(image[446:], "\x80\x00\x00\x00\x83\x00\x00\x00\x01\x00\x00\x00\x07\x00\x00\x00")
	copy(image[510:], "\x55\xaa")
	a.soon("a", "POST "+disk+"root/check?size=4096", string(image), raw...)
	a.soon("a", "GET "+disk+"root/sums?from=0", "")
	a.soon("a", "PUT "+disk+"root/rest?from=0", string(image), raw...)
	a.soon("a", "PUT "+disk+"root/content?as-is=true", string(image), raw...)
	a.soon("a", "GET "+disk+"root/content", "")
	a.soon("a", "POST "+disk+"root/copy", `{"vm": "second", "disk": "copy"}`)
	a.soon("a", "DELETE "+disk+"copy", "")
	a.soon("a", "POST "+disk+"data", `{"size_bytes": 1048576}`)
	a.soon("a", "POST "+disk+"data/grow", `{"size_bytes": 2097152}`)
	a.soon("a", "PATCH "+vm+"/pending", `{"memory_mib": 48}`)
	c.Want(200, "GET "+vm+"/pending", "")
	c.Want(200, "GET "+vm, "")
	c.Want(200, "DELETE "+vm+"/pending?fields=memory", "")
	for _, request := range [][2]string{{"apply", ""}, {"disks/more", `{"size_bytes": 1048576}`}} {
		var j api.Job
		err := json.Unmarshal(a.soon("a", "POST "+vm+"/pending/"+request[0], request[1]), &j)
		jobsOf(a.ctx, a.t, a.pair)(j, err)
	}
	a.soon("a", "DELETE "+vm+"/pending/disks/more", "")
	c.Want(101, "GET /v1/import", "", "Connection", "Upgrade", "Upgrade", "websocket", "Origin", c.URL,
		"Sec-WebSocket-Version", "13", "Sec-WebSocket-Key", "AAAAAAAAAAAAAAAAAAAAAA==")
	a.soon("a", "DELETE "+vm, "")
	c.Want(404, "GET "+vm, "")
	c.Want(200, "GET /v1/volume", "")
}

// primary waits until the guest is protected, and returns its host.
func (a apiTour) primary() string {
	awaitOnBoth(a.ctx, a.t, a.pair, pairlab.Guest, "protected")
	host, err := a.pair.WaitProtected(a.ctx)
	check(a.t, err)
	return host
}

func (a apiTour) guest() {
	const vm = "/v1/vms/" + pairlab.Guest
	c := a.on["a"]
	c.Want(200, "GET "+vm+"/console", "")
	c.Want(101, "GET "+vm+"/console", "", "Connection", "Upgrade", "Upgrade", "console")
	c.Want(200, "GET "+vm+"/history?span=day", "")
	a.soon("a", "GET "+vm+"/cost", "")
	c.Want(200, "GET /metrics", "")
	c.Want(200, "GET /v1/audit?user=vera&last=5", "")
	c.Want(426, "GET "+vm+"/vsock/7", "")
	c.Want(200, "GET "+vm+"/recording?for=1s", "")
	c.Want(409, "DELETE "+vm, "")
	a.soon(a.primary(), "POST "+vm+"/switchover", "")
	a.soon(a.pair.Peer(a.primary()), "POST /v1/partner/vms/"+pairlab.Guest+"/switchover", "")
	a.soon(a.primary(), "POST "+vm+"/test-failover", "")
	a.look()
	var reboot api.Job
	primary := a.primary()
	err := json.Unmarshal(a.soon(a.pair.Peer(primary), "POST "+vm+"/reboot", ""), &reboot)
	obeyPowerButton(a.ctx, a.t, a.pair, primary)
	jobsOf(a.ctx, a.t, a.pair)(reboot, err)
	a.primary()
	c.Want(200, "POST "+vm+"/unprotect", "")
	c.Want(200, "POST "+vm+"/protect", "")
	a.soon("a", "POST "+vm+"/shutdown", "")
	a.soon("a", "POST "+vm+"/stop", "")
	awaitOnBoth(a.ctx, a.t, a.pair, pairlab.Guest, "off")
	a.look()
	a.soon("a", "POST "+vm+"/start", "")
	a.soon(a.primary(), "POST "+vm+"/force-start", "")
	a.primary()
	c.Want(200, "PATCH /v1/host/settings?alone=true", `{"stall_limit_ms": 500}`) // waits for a restart
	a.soon("a", "POST "+vm+"/stop", "")
	awaitOnBoth(a.ctx, a.t, a.pair, pairlab.Guest, "off")
	c.Want(200, "GET /v1/events?since=2001-01-02T15:04:05Z&vm="+pairlab.Guest, "")
	c.Want(400, "GET /v1/events?since=yesterday", "")
}

// backups copies the stopped guest in every way.
func (a apiTour) backups() {
	const vm, clone = "/v1/vms/" + pairlab.Guest, "/v1/vms/clone"
	c := a.on["a"]
	job := func(request, body string) (j api.Job) {
		a.t.Helper()
		err := json.Unmarshal(a.soon("a", request, body), &j)
		return jobsOf(a.ctx, a.t, a.pair)(j, err)
	}
	setBackup(a.ctx, a.t, a.pair, startS3(a.t))
	job("POST "+vm+"/backups", `{"full": true}`)
	c.Want(200, "GET /v1/backups", "")
	job("POST /v1/backups/verify", "{}")
	job("POST /v1/volume/spool", `{"bytes": 2097152, "pool_has_room": true}`)
	c.Want(200, "POST /v1/copies/preview", `{"kind": "clone", "vm": "`+pairlab.Guest+`", "name": "clone"}`)
	job("POST "+vm+"/clone", `{"name": "clone"}`)
	job("POST "+clone+"/snapshots", `{"name": "old"}`)
	c.Want(200, "GET "+clone+"/snapshots", "")
	job("POST "+clone+"/snapshots/old/rollback", "")
	a.soon("a", "DELETE "+clone+"/snapshots/old", "")
	content := a.soon("a", "GET "+clone+"/stream", "")
	a.soon("a", "PUT "+clone+"/stream?replace=true", string(content), "Content-Type", "application/octet-stream")
	a.soon("a", "DELETE "+clone, "")
	last := job("POST /v1/backups/restore", `{"vm": "`+pairlab.Guest+`", "name": "clone"}`)
	job("POST /v1/backups/delete", `{"vm": "`+pairlab.Guest+`", "all": true}`)
	c.Want(200, "GET /v1/jobs", "")
	c.Want(200, "DELETE /v1/jobs/"+last.ID, "")
	a.soon("a", "DELETE "+clone, "")
}

// units has a host find and format an empty unit on a second target.
func (a apiTour) units() {
	dir, err := os.MkdirTemp(buildDir, "")
	check(a.t, err)
	second, err := target.Start(a.ctx, target.Config{Dir: dir, Size: 64 << 20, QuickLogins: true})
	check(a.t, err)
	defer second.Stop()
	portal := fmt.Sprintf("%s:%d", lab.TargetIP, second.Port())
	unit := fmt.Sprintf(`{"portal": %q, "target": %q, "lun": 0}`, portal, second.IQN())
	c := a.on["a"]
	c.Want(200, "POST /v1/volume/discover", fmt.Sprintf(`{"portal": %q}`, portal))
	c.Want(200, "POST /v1/volume/check", unit)
	c.Want(200, "POST /v1/volume/format", unit)
	c.Want(409, "POST /v1/volume/format", unit)
}

// restarting sends a request after which host a's daemon starts anew, and waits for that.
func (a apiTour) restarting(request, body string) {
	a.t.Helper()
	starts := func() int {
		events, _ := a.pair.API("a").Events(a.ctx)
		return len(slices.DeleteFunc(events, func(e api.Event) bool { return e.Reason != api.ReasonHostStarted }))
	}
	before := starts()
	a.soon("a", request, body)
	check(a.t, a.pair.Wait(a.ctx, 100*time.Millisecond, "a restart", func(context.Context) (bool, string) { return starts() > before, request }))
	check(a.t, a.pair.WaitHost(a.ctx, "a"), awaitSession(a.ctx, a.pair))
}

func (a apiTour) settings() {
	const settings = "/v1/host/settings"
	c := a.on["a"]
	c.Want(200, "GET "+settings, "")
	c.Want(200, "GET "+settings+"?host=b", "")
	c.Want(400, "PATCH "+settings, `{"mtu": 5}`)
	a.restarting("POST "+settings+"/restart", "")
	c.Want(200, "PATCH "+settings+"?dry_run=true", `{"password": "correct horse battery", "ntp": null}`)
	a.restarting("PATCH "+settings, `{"mtu": 1400}`)
	c.Want(200, "GET "+settings, "")
	a.restarting("POST "+settings+"/undo", "")
	a.restarting("PATCH "+settings, `{"mtu": 1500}`)
	a.soon("a", "POST "+settings+"/confirm", "")
}

func (a apiTour) hosts() {
	c := a.on["a"]
	c.Want(200, "POST /v1/host/speed/link", "")
	c.Want(200, "POST /v1/host/admit/restart-host", "")
	c.Want(404, "POST /v1/host/admit/dance", "")
	c.Want(200, "POST /v1/host/drain", "")
	c.Want(200, "POST /v1/host/undrain", "")
	c.Want(404, "POST /v1/host/restart?host=c", "")
	for _, host := range pairlab.Names {
		a.soon(host, "POST /v1/host/unpair", "")
	}
	var shown api.Host
	check(a.t, json.Unmarshal(c.Want(200, "POST /v1/host/pair", "{}"), &shown))
	a.soon("b", "POST /v1/host/pair", fmt.Sprintf(`{"code": %q}`, shown.Code))
	check(a.t, awaitSession(a.ctx, a.pair))
	a.soon("a", "POST /v1/host/shutdown?host=b", `{}`)
	a.soon("a", "POST /v1/pair/shutdown", `{"force": true}`)
}

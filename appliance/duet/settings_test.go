package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/daemon/ops/opstest"
	"github.com/duet-ft/duet/hvd/daemon/server"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/hostkey"
	"github.com/duet-ft/duet/hvd/proxy"
)

func TestSettingsHaveTheirTypes(t *testing.T) {
	var visit func(prefix string, of reflect.Type)
	visit = func(prefix string, of reflect.Type) {
		for f := range of.Fields() {
			name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
			path, kind := prefix+name, f.Type.Kind()
			if name == "-" {
				continue
			}
			list := kind == reflect.Slice && path != "storage"
			got := [...]bool{
				slices.Contains(numberSettings, path), slices.Contains(switchSettings, path), slices.Contains(listSettings, path),
				slices.Contains(objectSettings, path), secretSetting.MatchString(path),
			}
			if want := [...]bool{
				kind == reflect.Int, kind == reflect.Bool, list, kind == reflect.Pointer || path == "storage",
				f.Tag.Get("settings") == "secret" && !slices.Contains(fileSettings, path),
			}; got != want {
				t.Errorf("%s is number, switch, list, object, secret: %v, want %v", path, got, want)
			}
			if kind == reflect.Pointer {
				visit(path+".", f.Type.Elem())
			}
		}
	}
	visit("", reflect.TypeFor[hostcfg.Config]())
	visit("alerts.", reflect.TypeFor[hostcfg.Alerts]())
	visit("backup.", reflect.TypeFor[hostcfg.Backup]())
	visit("proxy.", reflect.TypeFor[proxy.Settings]())
}

// configured is a host's settings, with one unit at its portal. It notes what it is asked.
type configured struct {
	mu      sync.Mutex
	asked   []string
	answer  api.Settings
	refusal []error // of the next confirmations
}

func (c *configured) note(what string, body []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.asked = append(c.asked, strings.TrimSpace(what+" "+string(body)))
}

func (c *configured) Configure(_ context.Context, r ops.SettingsRequest) (s api.Settings, err error) {
	if r.Action != "get" || c.answer.Waits != "" {
		c.note(r.Action, r.Patch)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if r.Action == "patch" {
		s = c.answer
	} else if r.Action == "confirm" && len(c.refusal) > 0 {
		err, c.refusal = c.refusal[0], c.refusal[1:]
	}
	s.Host, s.Fields = "a", json.RawMessage(`{"name": "a"}`)
	if r.Action == "get" {
		s.Waits = c.answer.Waits
	}
	return s, err
}

func (c *configured) DiscoverUnits(context.Context, json.RawMessage) ([]api.Unit, error) {
	return []api.Unit{{Target: "iqn.t", LUN: 1, SizeBytes: 1 << 30}}, nil
}

func (c *configured) CheckUnit(_ context.Context, unit json.RawMessage) (api.UnitCheck, error) {
	c.note("check", unit)
	return api.UnitCheck{Report: api.Report{Verdict: "it isn't formatted"}}, nil
}

func (c *configured) FormatUnit(_ context.Context, unit json.RawMessage) (api.UnitCheck, error) {
	c.note("format", unit)
	return api.UnitCheck{Report: api.Report{OK: true, Verdict: "fine"}}, nil
}

func TestHostSetAndVolume(t *testing.T) {
	key := filepath.Join(t.TempDir(), "root.pub")
	if err := os.WriteFile(key, []byte("\xff\xfea\x00b\x00\r\x00\n\x00"), 0o600); err != nil {
		t.Fatal(err)
	}
	ageKey, recipient := newKey(t)
	const unit = `{"portal":"192.0.2.5","portal2":"","target":"iqn.t","lun":1,"user":"u","secret":"typed","target_user":"","target_secret":""}`
	vlan := []string{"vlan"}
	onTrial := api.Settings{Changed: vlan, Unconfirmed: &api.Unconfirmed{Fields: vlan, SecondsLeft: new(120)}}
	waiting := onTrial
	waiting.Waits = "a job runs"
	busy := api.Refusef(http.StatusConflict, api.ReasonBusy, "not yet")
	for _, c := range []struct {
		line    string
		answer  api.Settings
		refusal []error
		asked   string
		says    string
	}{
		{line: "host set", says: `"name": "a"`},
		{
			line:  "host set VLAN=7 static.dns=192.0.2.1,192.0.2.2 static.gateway= bond.lacp=On name=12 storage=eth2=192.0.2.9/24,eth3 update-key=@" + key + " password",
			asked: `patch {"bond":{"lacp":true},"name":"12","password":"typed","static":{"dns":["192.0.2.1","192.0.2.2"],"gateway":null},"storage":[{"address":"192.0.2.9/24","nic":"eth2"},{"nic":"eth3"}],"update_key":"ab","vlan":7}`,
			says:  "already",
		},
		{line: "host set update_key=" + key + " syslog.fingerprint=Fingerprint=AB:CD", asked: `patch {"syslog":{"fingerprint":"AB:CD"},"update_key":"ab"}`, says: "already"},
		{
			line:  "host set alerts.mail.to=a@example.org,b@example.org Alerts.Mail.User=u alerts.syslog= alerts.after-minutes=2 alerts.ca=" + key + " alerts.webhook.url",
			asked: `patch {"alerts":{"after_minutes":2,"ca":"ab","mail":{"to":["a@example.org","b@example.org"],"user":"u"},"syslog":null,"webhook":{"url":"typed"}}}`,
			says:  "already",
		},
		{
			line:  "host set backup.url=s3://s/b backup.secret_key backup.at=02:00,14:00 backup.keep-daily=7 backup.plain_http=yes backup.encrypt=@" + ageKey,
			asked: `patch {"backup":{"at":["02:00","14:00"],"encrypt":["` + recipient + `"],"keep_daily":7,"plain_http":true,"secret_key":"typed","url":"s3://s/b"}}`,
			says:  "already",
		},
		{line: "host set backup.encrypt= backup.ssh_key=" + key, asked: `patch {"backup":{"encrypt":null,"ssh_key":"ab"}}`, says: "already"},
		{line: "host set proxy=gate:3128 proxy.user=u proxy.password", asked: `patch {"proxy":{"password":"typed","url":"gate:3128","user":"u"}}`, says: "already"},
		{line: "host set backup.ssh_key", says: "backup.ssh_key=@FILE"},
		{line: "host set backup.encrypt=" + key, says: "age public key"},
		{line: "host set alerts= alerts.mail.user=u", says: "given twice"},
		{line: "host set alerts.mail=it@example.org", says: "alerts.mail.FIELD=VALUE"},
		{line: "host set dns=192.0.2.1", says: "static.dns"},
		{line: "host set storage.nic=eth2", says: "storage=eth2="},
		{line: "host set vlan=seven", says: "expected a number"},
		{line: "host set static= static.dns=192.0.2.1", says: "given twice"},
		{line: "host set static=192.0.2.1", says: "static.FIELD=VALUE"},
		{line: "host set vlan", says: "neither a host nor FIELD=VALUE"},
		{line: "host set vlan=7", answer: onTrial, refusal: []error{busy}, asked: `patch {"vlan":7}; confirm; confirm`, says: "changed on host a: vlan\n"},
		{line: "host set vlan=7 --no-confirm", answer: onTrial, asked: `patch {"vlan":7}`, says: "undone in 120 s without duet host confirm a"},
		{line: "host set vlan=7", answer: waiting, refusal: []error{busy}, asked: `get; patch {"vlan":7}; confirm; get; confirm`, says: "changed on host a: vlan\n"},
		{line: "host set vlan=7 --no-confirm", answer: waiting, asked: `get; patch {"vlan":7}`, says: "wait while a job runs, and then need duet host confirm a"},
		{line: "host set vlan=7 --dry-run", answer: onTrial, asked: `patch {"vlan":7}`, says: "would be changed"},
		{
			line: "host set vlan=7", answer: onTrial, refusal: []error{api.Refusef(http.StatusConflict, api.ReasonSettingsUndone, "it was undone")},
			asked: `patch {"vlan":7}; confirm`, says: "it was undone",
		},
		{line: "host set vlan=7", answer: api.Settings{Changed: vlan, Restart: vlan}, asked: `patch {"vlan":7}`, says: "vlan must wait for duet host restart a"},
		{line: "host undo", asked: "undo", says: "confirmed settings"},
		{line: "volume discover 192.0.2.5", says: "iqn.t   1    1G"},
		{line: "volume check 192.0.2.5 --user u", asked: "check " + unit, says: "it isn't formatted"},
		{line: "volume format 192.0.2.5 --user u", asked: "format " + unit + `; patch {"volume": ` + unit + "}", says: "the pair's volume now"},
		{line: "volume use 192.0.2.5 iqn.t --user u", asked: `patch {"volume": ` + unit + "}", says: "already"},
	} {
		host := &configured{answer: c.answer, refusal: c.refusal}
		var out bytes.Buffer
		err := run(t.Context(), append(strings.Fields(c.line), serveSettings(t, host)...), strings.NewReader("typed\n"), &out, &bytes.Buffer{})
		if asked, says := strings.Join(host.asked, "; "), fmt.Sprint(&out, err); asked != c.asked || !strings.Contains(says, c.says) {
			t.Errorf("duet %s\nasks %s\nwant %s\nsays %s\nwant %s", c.line, asked, c.asked, says, c.says)
		}
	}
}

func TestConfirmationHasNoLimitWhileSettingsWait(t *testing.T) {
	busy := api.Refusef(http.StatusConflict, api.ReasonBusy, "not yet")
	for _, waits := range []string{"a job runs", ""} {
		host := &configured{answer: api.Settings{Waits: waits}, refusal: []error{busy}}
		address := serveSettings(t, host)[1]
		e := env{client: api.Dial(api.Config{Address: address, Token: "tok"}), notes: io.Discard, target: &target{
			hosts: []*member{{Name: "a", Address: address, token: "tok"}}, timeout: time.Minute, clients: map[[2]string]*api.Client{},
		}}
		_, err := e.confirmWhenReached(t.Context(), "a", 0)
		e.client.Close()
		if gaveUp := strings.HasSuffix(fmt.Sprint(err), "not yet"); gaveUp != (waits == "") || !gaveUp && err != nil {
			t.Errorf("waits for %q: %v", waits, err)
		}
	}
}

func TestScheduleKeepsItsBlanks(t *testing.T) {
	patch, err := env{}.parseSettings(t.Context(), []string{"backup.at=Sun 02:00,Mon-Fri 22:30"})
	if want := `{"backup":{"at":["Sun 02:00","Mon-Fri 22:30"]}}`; err != nil || string(patch) != want {
		t.Errorf("%s, %v, want %s", patch, err, want)
	}
}

// serveSettings serves a host with these settings, and returns the flags that reach it.
func serveSettings(t *testing.T, s any) []string {
	l := must(net.Listen("tcp", "127.0.0.1:0"))
	go server.Serve(t.Context(), l, server.Config{
		Certificate: must(hostkey.Certificate(hostkey.New())), Token: "tok", Operations: opstest.Table(&host{}, s), Log: func(string) {},
	})
	return []string{"--host", l.Addr().String(), "--token", "tok"}
}

func TestUnknownSettingIsNamed(t *testing.T) {
	e := env{
		client: api.Dial(api.Config{Address: serveSettings(t, &configured{})[1], Token: "tok"}), timeout: time.Minute,
		target: &target{saved: &savedLogin{}, hosts: []*member{{Name: "a"}, {Name: "b"}}}, flags: new(pflag.FlagSet),
	}
	defer e.client.Close()
	settingsCommands()[0].flags(e.flags)
	for word, want := range map[string]string{"timezone=UTC": `no setting "timezone"`, "vlan=7": "HOST is missing"} {
		e.args = []string{word}
		if err := setHost(t.Context(), e); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v, want %s", word, err, want)
		}
	}
}

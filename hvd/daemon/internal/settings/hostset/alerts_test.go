package hostset

import (
	"encoding/json"
	"encoding/pem"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/hostkey"
)

const allAlerts = `{"alerts": {"after_minutes": 2,
	"Mail": {"Server": " smtp.example.org ", "security": "TLS", "from": "Duet <duet@example.org>", "to": ["it@example.org "], "user": "u", "password": "secret-1"},
	"webhook": {"url": "https://hooks.example.org/secret-2?a=1&b=2\r\n"}, "syslog": {"server": "2001:db8::9", "transport": "tls"},
	"heartbeat": {"url": "http://192.0.2.8/secret-3", "interval_s": 30}}}`

func loadAlerts(t *testing.T, f Files) *hostcfg.Alerts {
	t.Helper()
	a, err := hostcfg.LoadAlerts(f.Config)
	must(t, err)
	return a
}

func TestAlertsAreLiveSharedAndApart(t *testing.T) {
	fa, fb := newFiles(t, first), newFiles(t, first)
	a, b := open(t, fa, "a"), open(t, fb, "b")
	cert, err := hostkey.Certificate(hostkey.New())
	ca := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Certificate[0]}))
	key := string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: []byte("key")}))
	pasted, _ := json.Marshal("\ufeff" + strings.ReplaceAll(ca+key, "\n", "\r\n"))
	must(t, err, a.set(allAlerts, facts), a.set(`{"alerts": {"ca": `+string(pasted)+`, "mail": {"TO": ["x@example.org", "y@example.org"]}}}`, facts))
	_, err = b.Adopt(a.Entries(), facts)
	must(t, err)
	want := &hostcfg.Alerts{
		AfterMinutes: 2, CA: ca,
		Mail: &hostcfg.AlertMail{
			Server: "smtp.example.org", Security: "tls", From: "Duet <duet@example.org>", To: []string{"x@example.org", "y@example.org"}, User: "u", Password: "secret-1",
		},
		Webhook:   &hostcfg.AlertWebhook{URL: "https://hooks.example.org/secret-2?a=1&b=2"},
		Syslog:    &hostcfg.AlertSyslog{Server: "2001:db8::9", Transport: "tls"},
		Heartbeat: &hostcfg.AlertHeartbeat{URL: "http://192.0.2.8/secret-3", IntervalS: 30},
	}
	for _, f := range []Files{fa, fb} {
		if got := loadAlerts(t, f); !reflect.DeepEqual(got, want) || readText(f.Config) != first {
			t.Errorf("got %s beside the host.json %s", readText(hostcfg.AlertsPath(f.Config)), readText(f.Config))
		}
	}
	if m, s := want.Mail.Address(), want.Syslog.Address(); m != "smtp.example.org:465" || s != "[2001:db8::9]:6514" {
		t.Errorf("the addresses are %s and %s", m, s)
	}
	shown := b.Describe(nil, facts.Now)
	if text := string(shown.Fields); strings.Contains(text, "secret-") || !strings.Contains(text, "y@example.org") || len(shown.Restart) > 0 ||
		!slices.Equal(shown.Secrets[:3], []string{"alerts.heartbeat.url", "alerts.mail.password", "alerts.webhook.url"}) {
		t.Errorf("it shows %s and %v; restart %v", text, shown.Secrets, shown.Restart)
	}

	// While the hosts are apart, one changes a channel, and then the other removes it.
	later := facts
	later.Now = later.Now.Add(time.Hour)
	must(t, a.set(`{"alerts": {"mail": {"user": "v"}, "after_minutes": null}}`, facts), b.set(`{"alerts": {"mail": null, "webhook": {"url": null}}}`, later))
	_, errA := a.Adopt(b.Entries(), facts)
	_, errB := b.Adopt(a.Entries(), facts)
	must(t, errA, errB)
	want.AfterMinutes, want.Mail, want.Webhook = 0, nil, nil
	if got := loadAlerts(t, fa); !reflect.DeepEqual(got, want) || !maps.Equal(a.Active(), b.Active()) {
		t.Errorf("a has %+v, and b differs in %v", got, a.Active().to(b.Active()))
	}
	if must(t, a.set(`{"alerts": null}`, facts)); *loadAlerts(t, fa) != (hostcfg.Alerts{}) {
		t.Error("something is left")
	}
}

func TestDamagedAlertsComeBackFromThePartner(t *testing.T) {
	fa, fb := newFiles(t, first), newFiles(t, first)
	a, b := open(t, fa, "a"), open(t, fb, "b")
	must(t, a.set(allAlerts, facts))
	_, err := b.Adopt(a.Entries(), facts)
	must(t, err, fa.write(hostcfg.AlertsPath(fa.Config), []byte(`{"mail": {"ser`)))
	for path := range a.Entries() {
		if field(path) == Alerts {
			t.Errorf("a new partner would take %s for removed", path)
		}
	}
	_, err = a.Adopt(b.Entries(), facts)
	must(t, err)
	if got := loadAlerts(t, fa); got.Mail == nil || !reflect.DeepEqual(got, loadAlerts(t, fb)) {
		t.Errorf("got %+v", got)
	}
}

func TestAlertRefusals(t *testing.T) {
	s := open(t, newFiles(t, first), "a")
	must(t, s.set(allAlerts, facts))
	before := s.Wanted()
	for patch, want := range map[string]string{
		`"mial": {}`:                                          "did you mean mail",
		`"mail": {"sever": null}`:                             "did you mean server",
		`"mail": "it@example.org"`:                            "an object",
		`"mail": {"server": null}`:                            "needs server, from and to",
		`"mail": {"server": "smtp://u:secret-4@example.org"}`: "not a URL",
		`"mail": {"server": "example.org:0"}`:                 "neither a name",
		`"mail": {"server": "x.org:465", "security": null}`:   "security to tls",
		`"mail": {"security": "ssl"}`:                         "none of starttls",
		`"mail": {"security": "none"}`:                        "without TLS",
		`"mail": {"password": null}`:                          "go together",
		`"mail": {"password": ["secret-4"]}`:                  "text in quotes",
		`"mail": {"from": "duet"}`:                            "isn't one mail address",
		`"mail": {"to": ["a@x.org\r\nBcc: b@x.org"]}`:         "isn't one mail address",
		`"webhook": {"url": "hooks.example.org/secret-4"}`:    "begins with https://",
		`"webhook": {"url": "https://x.org/\nsecret-4"}`:      "begins with https://",
		`"heartbeat": {"url": null}`:                          "needs a url",
		`"heartbeat": {"interval_s": 1}`:                      "10 to 86400",
		`"syslog": {"transport": "relp"}`:                     "none of udp",
		`"after_minutes": -1`:                                 "1 to 1440",
		`"ca": "ca.pem"`:                                      "PEM",

		`"mail": {"to": [` + strings.Repeat(`"a@x.org",`, 16) + `"b@x.org"]}`:    "may have 16",
		`"webhook": {"url": "https://x.org/?` + strings.Repeat("&", 2030) + `"}`: "bytes in all",
	} {
		err := s.set(`{"alerts": {`+patch+`}}`, facts)
		if err == nil || !strings.Contains(err.Error(), want) || !strings.HasPrefix(err.Error(), "alerts") || strings.Contains(err.Error(), "secret-") {
			t.Errorf("%.80s: %v, want %q", patch, err, want)
		}
	}
	if now := s.Wanted(); !maps.Equal(now, before) {
		t.Errorf("changed: %v", before.to(now))
	}
}

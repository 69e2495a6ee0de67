package notify

import (
	"bufio"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime"
	"mime/quotedprintable"
	"net"
	"net/http"
	"net/http/httptest"
	"net/mail"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/alert"
	"github.com/duet-ft/duet/hvd/hostcfg"
)

// markup means something to a mail reader, a chat or a syslog server.
const markup = "=?utf-8?q?x=0ABcc?= <!channel> <https://example.org|x> ``` @all [id a=\"b\"] 5 <1>1"

var message = alert.Message{
	Kind: alert.KindAlert, Severity: api.StateFailed, Host: "a", At: time.Unix(2e9, 0),
	Subject: "VM " + markup, Body: "Bcc: x@example.org\n.\nVM ü " + markup + "\n", Alerts: []api.Alert{{VM: markup}},
}

func send(t *testing.T, a hostcfg.Alerts, ch alert.Channel, m alert.Message) error {
	return senders(&a)[ch].attempt(t.Context(), m, attemptLimit)
}

func wantError(t *testing.T, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || err != nil && (!strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hush")) {
		t.Fatalf("error %v, want %q", err, want)
	}
}

func TestMail(t *testing.T) {
	server, ca := authority()
	for name, c := range map[string]struct {
		offers, security, ca, password string
		to                             []string
		fails                          string
		reaches                        int
	}{
		"STARTTLS":          {offers: "starttls", ca: ca, password: "hush", reaches: 2},
		"TLS":               {offers: "tls", security: "tls", ca: ca, password: "hush", reaches: 2},
		"plain, as asked":   {offers: "starttls", security: "none", reaches: 2},
		"TLS for STARTTLS":  {offers: "starttls", security: "tls", ca: ca, password: "hush", reaches: 2},
		"TLS, never plain":  {security: "tls", ca: ca, password: "hush", fails: "does not support STARTTLS"},
		"comma in a name":   {security: "none", to: []string{`"Lee, Ann" <ann@example.org>`}, reaches: 1},
		"no STARTTLS":       {ca: ca, password: "hush", fails: "does not support STARTTLS"},
		"unknown authority": {offers: "starttls", password: "hush", fails: "set alerts.ca"},
		"the same by TLS":   {offers: "tls", security: "tls", fails: "set alerts.ca"},
		"wrong password":    {offers: "starttls", ca: ca, password: "hush!", fails: "535"},
		"one is gone":       {security: "none", to: []string{"gone@example.org", "it@example.org"}, fails: "gone@example.org", reaches: 1},
		"all are gone":      {security: "none", to: []string{"gone@example.org"}, fails: "no such user"},
	} {
		t.Run(name, func(t *testing.T) {
			l, startTLS := listen(t), (*tls.Config)(nil)
			switch c.offers {
			case "tls":
				l = tls.NewListener(l, server)
			case "starttls":
				startTLS = server
			}
			box := serveMail(t, l, startTLS)
			cfg := &hostcfg.AlertMail{Server: l.Addr().String(), Security: c.security, From: "Duet <duet@example.org>", To: c.to, Password: c.password}
			if c.to == nil {
				cfg.To = []string{"it@example.org", "Ann Lee <ann@example.org>"}
			}
			if c.password != "" {
				cfg.User = "duet"
			}
			err := send(t, hostcfg.Alerts{Mail: cfg, CA: c.ca}, alert.Mail, message)
			wantError(t, err, c.fails)
			if delivered := err == nil || errors.Is(err, errPartly); delivered != (c.reaches > 0) || len(box) != min(c.reaches, 1) {
				t.Fatalf("delivered: %v; %d mails", delivered, len(box))
			} else if !delivered {
				return
			}
			got := <-box
			if len(got.to) != c.reaches || got.user != cfg.User || got.encrypted != (c.security != "none") {
				t.Errorf("got %+v", got)
			}
			m := must(mail.ReadMessage(strings.NewReader(got.text)))
			subject, body := must(new(mime.WordDecoder).DecodeHeader(m.Header.Get("Subject"))), must(io.ReadAll(quotedprintable.NewReader(m.Body)))
			if strings.Replace(subject, "= ?", "=?", 1) != message.Subject || m.Header.Get("Bcc") != "" || strings.ReplaceAll(string(body), "\r", "") != message.Body {
				t.Errorf("got %s", got.text)
			}
		})
	}
}

func TestWebhookAndHeartbeat(t *testing.T) {
	_, ca := authority()
	var status, requests atomic.Int32
	bodies := make(chan []byte, 10)
	s := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		if _, password, _ := r.BasicAuth(); password != "hush" || r.URL.Path != "/hush" {
			t.Errorf("%s with %q", r.URL, password)
		}
		bodies <- must(io.ReadAll(r.Body))
		w.Header().Set("Location", "/elsewhere/hush")
		http.Error(w, r.URL.Path, int(status.Load()))
	}))
	defer s.Close()
	url := strings.Replace(s.URL, "//", "//u:hush@", 1) + "/hush"
	a := hostcfg.Alerts{CA: ca, Webhook: &hostcfg.AlertWebhook{URL: url}, Heartbeat: &hostcfg.AlertHeartbeat{URL: url}}
	status.Store(http.StatusOK)
	wantError(t, send(t, a, alert.Webhook, message), "")
	var got struct {
		Text string
		alert.Message
	}
	err := json.Unmarshal(<-bodies, &got)
	before, block, _ := strings.Cut(strings.TrimSuffix(got.Text, "```"), "```")
	if err != nil || before != "Duet alert\n" || strings.ContainsAny(block, "`<>") || !strings.Contains(block, "‹!channel›") || got.Alerts[0].VM != markup {
		t.Errorf("%v: %+v", err, got)
	}
	for _, ch := range []alert.Channel{alert.Webhook, beat} {
		for code, want := range map[int32]string{202: "", 307: "isn't followed", 404: "404 Not Found"} {
			status.Store(code)
			requests.Store(0)
			if wantError(t, send(t, a, ch, message), want); requests.Load() != 1 || senders(&a)[ch].target != s.URL {
				t.Errorf("%d requests to %s", requests.Load(), senders(&a)[ch].target)
			}
		}
	}
	a.CA = ""
	wantError(t, send(t, a, alert.Webhook, message), "set alerts.ca")
}

// rfc5424 is SYSLOG-MSG of section 6 without structured data.
var rfc5424 = regexp.MustCompile(`^<27>1 2033-05-18T03:33:20\.000Z a duet - alert - [^\x00-\x1f]+$`)

func TestSyslog(t *testing.T) {
	server, ca := authority()
	long := message
	long.Body += strings.Repeat("ü", maxSyslog)
	for _, transport := range []string{"udp", "tcp", "tls"} {
		cfg, records := &hostcfg.AlertSyslog{Transport: transport}, make(chan string, 1)
		if transport == "udp" {
			conn := must(net.ListenPacket("udp", "127.0.0.1:0"))
			defer conn.Close()
			cfg.Server = conn.LocalAddr().String()
			go func() {
				b := make([]byte, 2*maxSyslog)
				n, _, _ := conn.ReadFrom(b)
				records <- string(b[:n])
			}()
		} else {
			l := listen(t)
			if cfg.Server = l.Addr().String(); transport == "tls" {
				l = tls.NewListener(l, server)
			}
			go func() {
				conn := must(l.Accept())
				defer conn.Close()
				length, record, _ := strings.Cut(string(must(io.ReadAll(conn))), " ")
				if length != fmt.Sprint(len(record)) {
					t.Errorf("%s: %s bytes are announced, and %d follow", transport, length, len(record))
				}
				records <- record
			}()
		}
		wantError(t, send(t, hostcfg.Alerts{Syslog: cfg, CA: ca}, alert.Syslog, long), "")
		if r := <-records; !rfc5424.MatchString(r) || !strings.Contains(r, markup) || len(r) > maxSyslog || !utf8.ValidString(r) {
			t.Errorf("%s: %q", transport, r)
		}
	}
}

func TestServerThatHangs(t *testing.T) {
	at := listen(t).Addr().String() // it never accepts
	for _, to := range senders(&hostcfg.Alerts{
		Mail:    &hostcfg.AlertMail{Server: at, From: "a@example.org", To: []string{"b@example.org"}},
		Webhook: &hostcfg.AlertWebhook{URL: "http://" + at + "/hush"}, Heartbeat: &hostcfg.AlertHeartbeat{URL: "https://" + at + "/hush"},
		Syslog: &hostcfg.AlertSyslog{Server: at, Transport: "tls"},
	}) {
		wantError(t, to.attempt(t.Context(), message, 50*time.Millisecond), "no answer within 50ms")
	}
}

func TestMailServerThatNeverEndsItsGreeting(t *testing.T) {
	l := listen(t)
	go func() {
		conn := must(l.Accept())
		defer conn.Close()
		for w := bufio.NewWriter(conn); ; {
			if _, err := w.Write(slices.Repeat([]byte("x"), 1000)); err != nil {
				return
			}
		}
	}()
	cfg := &hostcfg.AlertMail{Server: l.Addr().String(), From: "a@example.org", To: []string{"b@example.org"}}
	if err := send(t, hostcfg.Alerts{Mail: cfg}, alert.Mail, message); err == nil || strings.Contains(err.Error(), "no answer") {
		t.Errorf("it reads on: %.100v", err)
	}
}

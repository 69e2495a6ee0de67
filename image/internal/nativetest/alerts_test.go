package nativetest

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"mime/quotedprintable"
	"net"
	"net/http"
	"net/mail"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/emersion/go-sasl"
	"github.com/emersion/go-smtp"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/lab"
	"github.com/duet-ft/duet/image/tier"
)

// receivers are the owner's servers, with a certificate of the owner's own.
type receivers struct {
	mail, web, syslog string // as the hosts reach them
	ca                []byte

	mu  sync.Mutex
	got map[string][]string // by the channel's kind
}

func (r *receivers) add(kind, text string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.got[kind] = append(r.got[kind], text)
}

func (r *receivers) all(kind string) []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.got[kind])
}

// mailSession takes mail from an authenticated user, which the server allows only over TLS.
type mailSession struct {
	to    *receivers
	known bool
}

func (*mailSession) Reset()                               {}
func (*mailSession) Logout() error                        { return nil }
func (*mailSession) Rcpt(string, *smtp.RcptOptions) error { return nil }
func (*mailSession) AuthMechanisms() []string             { return []string{sasl.Plain} }

func (s *mailSession) Auth(string) (sasl.Server, error) {
	return sasl.NewPlainServer(func(_, user, password string) error {
		if s.known = user == "duet" && password == "hush-mail"; !s.known {
			return smtp.ErrAuthFailed
		}
		return nil
	}), nil
}

func (s *mailSession) Mail(string, *smtp.MailOptions) error {
	if !s.known {
		return smtp.ErrAuthRequired
	}
	return nil
}

func (s *mailSession) Data(r io.Reader) error {
	m, err := mail.ReadMessage(r)
	if err != nil {
		return err
	}
	body, err := io.ReadAll(quotedprintable.NewReader(m.Body))
	s.to.add("mail", m.Header.Get("Subject")+"\n"+string(body))
	return err
}

func startReceivers(t *testing.T) *receivers {
	public, key, keyErr := ed25519.GenerateKey(nil)
	template := &x509.Certificate{NotAfter: time.Now().Add(24 * time.Hour), IPAddresses: []net.IP{net.ParseIP(lab.TargetIP)}}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, key)
	check(t, keyErr, err)
	secure := &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}}
	r := &receivers{ca: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), got: map[string][]string{}}
	listen := func(address *string) net.Listener {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		check(t, err)
		t.Cleanup(func() { l.Close() })
		*address = fmt.Sprint(lab.TargetIP, ":", l.Addr().(*net.TCPAddr).Port)
		return l
	}
	server := smtp.NewServer(smtp.BackendFunc(func(*smtp.Conn) (smtp.Session, error) { return &mailSession{to: r}, nil }))
	server.TLSConfig = secure
	go server.Serve(listen(&r.mail))
	go http.Serve(tls.NewListener(listen(&r.web), secure), http.HandlerFunc(func(_ http.ResponseWriter, request *http.Request) {
		var body struct{ Text string }
		_ = json.NewDecoder(request.Body).Decode(&body) // a heartbeat has none
		r.add(strings.TrimPrefix(request.URL.Path, "/hush-"), body.Text)
	}))
	go func(l net.Listener) {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			b, _ := io.ReadAll(conn) // what has come is judged
			r.add("syslog", string(b))
			conn.Close()
		}
	}(tls.NewListener(listen(&r.syslog), secure))
	return r
}

// TestAlerts configures all channels by duet, and kills the primary's host. Each channel gets one
// message, and one when the VM is protected again.
func TestAlerts(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	ctx, pair, c := startOwned(t)
	r := startReceivers(t)
	await := func(what string, done func() bool) {
		t.Helper()
		check(t, pair.Wait(ctx, 200*time.Millisecond, what, func(context.Context) (bool, string) { return done(), "" }))
	}
	// settled reports whether a host has these active alerts, and has nothing left to send. Those
	// about this computer's clock and file system don't count.
	settled := func(host string, active int) bool {
		list, err := pair.API(host).Alerts(ctx)
		list.Active = slices.DeleteFunc(list.Active, func(a api.Alert) bool {
			return a.Reason == api.ReasonHostInMemory || a.Reason == api.ReasonClockUnsynced
		})
		return err == nil && len(list.Active) == active && !slices.ContainsFunc(list.Channels, func(c api.AlertChannel) bool { return c.Queued > 0 })
	}
	seen := map[string]int{}
	expectOne := func(words ...string) {
		t.Helper()
		for _, kind := range []string{"mail", "webhook", "syslog"} {
			await("a message by "+kind, func() bool { return len(r.all(kind)) > seen[kind] })
			got := r.all(kind)[seen[kind]:]
			seen[kind] += len(got)
			if t.Logf("%s: %s", kind, got); len(got) != 1 || slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(got[0], w) }) {
				t.Errorf("%d messages by %s, want one with %q", len(got), kind, words)
			}
		}
	}

	c.duet(1, "alert test")
	check(t, os.WriteFile(filepath.Join(c.dir, "ca.pem"), r.ca, 0o600))
	c.duet(0, "host set alerts.ca=@ca.pem alerts.mail.server="+r.mail+" alerts.mail.from=duet@example.org alerts.mail.to=it@example.org,ann@example.org"+
		" alerts.mail.user=duet alerts.mail.password <<< hush-wrong\n")
	if out := c.duet(1, "alert test"); strings.Count(out, "535") != 2 {
		t.Error("both hosts should name the refusal")
	}
	c.duet(0, "host set alerts.mail.password=hush-mail alerts.webhook.url=https://"+r.web+"/hush-webhook alerts.heartbeat.url=https://"+r.web+"/hush-heartbeat"+
		" alerts.heartbeat.interval_s=10 alerts.syslog.server="+r.syslog+" alerts.syslog.transport=tls")
	shown := c.duet(0, "alert test") + c.duet(0, "host set b --json")
	for _, kind := range []string{"mail", "webhook", "syslog"} {
		await("both hosts' tests by "+kind, func() bool { return len(r.all(kind)) == 2 })
		seen[kind] = 2
	}

	// A switchover is no failover: b, which stays, would tell of one.
	for _, from := range []string{"a", "b"} {
		c.duet(0, "vm switchover "+pair.GuestName())
		if primary, err := pair.WaitProtected(ctx); err != nil || primary == from {
			t.Fatalf("the primary is on %s: %v", primary, err)
		}
		if v, err := pair.VM(ctx, pair.Peer(from)); err != nil || v.Failover != nil {
			t.Errorf("a switchover counts as the failover %+v; %v", v.Failover, err)
		}
	}

	check(t, pair.Kill("a"))
	await("the alerts to be sent", func() bool { return settled("b", 2) })
	expectOne("Host a doesn't answer", "VM "+pair.GuestName()+" failed over to host b", "What to do: ")
	beats := len(r.all("heartbeat"))
	shown += c.duet(0, "alert list")
	await("the survivor's heartbeat", func() bool { return len(r.all("heartbeat")) > beats })

	check(t, pair.Restart(ctx, "a"))
	await("the alerts to be resolved", func() bool { return settled("b", 0) && settled("a", 0) })
	expectOne("RESOLVED: Host a doesn't answer", "RESOLVED: VM "+pair.GuestName(), "Everything is protected")

	shown += c.duet(0, "alert list --all --json") + c.duet(0, "events --json")
	logA, errA := os.ReadFile(pair.Host("a").ProgramsLog())
	logB, errB := os.ReadFile(pair.Host("b").ProgramsLog())
	if err := errors.Join(errA, errB); err != nil || strings.Contains(shown+string(logA)+string(logB), "hush") {
		t.Errorf("a secret is shown or logged; %v", err)
	}
}

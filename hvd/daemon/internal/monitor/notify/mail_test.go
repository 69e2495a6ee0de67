package notify

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/emersion/go-smtp"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/alert"
	"github.com/duet-ft/duet/hvd/hostcfg"
)

// deferring has one recipient try again later, while it is busy.
type deferring struct {
	mailSession
	busy *atomic.Bool
}

func (s *deferring) Rcpt(to string, o *smtp.RcptOptions) error {
	if to == "oncall@example.org" && s.busy.Load() {
		return &smtp.SMTPError{Code: 450, Message: "try again later"}
	}
	return s.mailSession.Rcpt(to, o)
}

func TestDeferredRecipient(t *testing.T) {
	l, box, busy := listen(t), make(chan letter, 10), new(atomic.Bool)
	s := smtp.NewServer(smtp.BackendFunc(func(*smtp.Conn) (smtp.Session, error) { return &deferring{mailSession{box: box}, busy}, nil }))
	go s.Serve(l)
	defer s.Close()
	cfg := hostcfg.AlertMail{Server: l.Addr().String(), Security: "none", From: "duet@example.org", To: []string{"archive@example.org", "oncall@example.org"}}
	to := senders(&hostcfg.Alerts{Mail: &cfg})[alert.Mail]
	for i, c := range []struct {
		key     string
		busy    bool
		reaches []string
	}{{"x", true, cfg.To[:1]}, {"x", true, nil}, {"y", true, cfg.To[:1]}, {"y", false, cfg.To[1:]}, {"y", false, cfg.To}} {
		busy.Store(c.busy)
		m := message
		m.Alerts = []api.Alert{{Key: c.key}}
		err := to.attempt(t.Context(), m, attemptLimit)
		var got letter
		if len(box) > 0 {
			got = <-box
		}
		if repeated := err != nil && !errors.Is(err, errPartly); repeated != c.busy || !slices.Equal(got.to, c.reaches) {
			t.Errorf("attempt %d reaches %v: %v", i, got.to, err)
		}
	}
}

// Only the certificate itself is a pin, not the authority that has signed it.
func TestOwnAuthorityVouchesForNames(t *testing.T) {
	key, leafKey := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)), must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	ca := &x509.Certificate{Subject: pkix.Name{CommonName: "ca"}, NotAfter: time.Now().Add(time.Hour), IsCA: true, BasicConstraintsValid: true}
	own := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: must(x509.CreateCertificate(rand.Reader, ca, ca, key.Public(), key))}))
	_, other := authority()
	for _, c := range []struct{ ip, ca, fails string }{{"127.0.0.1", own, ""}, {"192.0.2.1", own, "not 127.0.0.1"}, {"127.0.0.1", other, "set alerts.ca"}} {
		leaf := &x509.Certificate{NotAfter: ca.NotAfter, IPAddresses: []net.IP{net.ParseIP(c.ip)}}
		l, der := listen(t), must(x509.CreateCertificate(rand.Reader, leaf, ca, leafKey.Public(), key))
		serveMail(t, l, &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: leafKey}}})
		cfg := &hostcfg.AlertMail{Server: l.Addr().String(), From: "duet@example.org", To: []string{"it@example.org"}}
		wantError(t, send(t, hostcfg.Alerts{CA: c.ca, Mail: cfg}, alert.Mail, message), c.fails)
	}
}

// The manual offers alerts.ca for "a server's self-signed one". This is what openssl req -x509 makes.
func TestSelfSignedMailServer(t *testing.T) {
	key := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	template := &x509.Certificate{Subject: pkix.Name{CommonName: "127.0.0.1"}, NotAfter: time.Now().Add(time.Hour), IsCA: true, BasicConstraintsValid: true}
	der := must(x509.CreateCertificate(rand.Reader, template, template, key.Public(), key))
	l := listen(t)
	serveMail(t, l, &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}})
	wantError(t, send(t, hostcfg.Alerts{
		CA:   string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})),
		Mail: &hostcfg.AlertMail{Server: l.Addr().String(), From: "duet@example.org", To: []string{"it@example.org"}},
	}, alert.Mail, message), "")
}

// Package notify delivers alerts by mail, webhook and syslog, and sends the heartbeat.
//
// # Place
//
// Package monitor runs one Service, which does the I/O for package alert. Each attempt has its own
// goroutine and connection, so a server that hangs holds up only its channel.
//
// # Files
//
//	/perm/duet/alerts.json           the settings, which it only reads: hostcfg.Alerts
//	/perm/duet/.alerts-ledger.json   a list of alert.Entry, written when it changes. The dot
//	                                 keeps it out of backups
//
// # Trust
//
// Servers are verified against the image's public authorities and the owner's alerts.ca. Errors and
// targets hold no secrets: of a URL they show scheme and host.
package notify

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io"
	"net"
	"time"

	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/alert"
	"github.com/duet-ft/duet/hvd/hostcfg"
)

// sender is one configured destination.
type sender struct {
	target string // for display
	send   func(ctx context.Context, m alert.Message) error
	// probe tests the destination without sending a message. It is nil if that isn't possible.
	probe *sender
}

// errPartly marks a message that only some recipients received. It isn't sent again.
var errPartly = errors.New("delivered, but not to all")

// errDeferred is errPartly for a message that is repeated for the other recipients.
var errDeferred = errors.New("not yet delivered to all")

// senders returns a sender for each channel and for the heartbeat, or nil where none is configured.
func senders(a *hostcfg.Alerts) (all [beat + 1]*sender) {
	t := trust(a.CA)
	if m := a.Mail; m != nil {
		all[alert.Mail] = mailSender(m, t)
	}
	if w := a.Webhook; w != nil {
		all[alert.Webhook] = webhookSender(w.URL, t)
	}
	if s := a.Syslog; s != nil {
		all[alert.Syslog] = syslogSender(s, t)
	}
	if h := a.Heartbeat; h != nil {
		all[beat] = heartbeatSender(h.URL, t)
	}
	return all
}

// attempt sends a message within the time limit, and makes common errors readable.
func (s *sender) attempt(ctx context.Context, m alert.Message, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := s.send(ctx, m)
	switch {
	case err == nil, errors.Is(err, errPartly):
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		return errors.New("no answer within " + limit.String())
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return errors.New("the server's certificate is signed by an unknown authority: set alerts.ca to that authority's certificate")
	}
	return err
}

// trust has the PEM certificates of the owner's authorities.
type trust string

func (t trust) config(host string) *tls.Config {
	cfg := &tls.Config{ServerName: host, MinVersion: tls.VersionTLS12}
	if t != "" {
		var err error
		if cfg.RootCAs, err = x509.SystemCertPool(); err != nil {
			cfg.RootCAs = x509.NewCertPool()
		}
		cfg.RootCAs.AppendCertsFromPEM([]byte(t))
		// The standard verification can't leave out the name, so verify takes its place.
		cfg.InsecureSkipVerify = true
		cfg.VerifyConnection = func(s tls.ConnectionState) error { return t.verify(host, cfg.RootCAs, s.PeerCertificates) }
	}
	return cfg
}

// verify checks a chain. If the owner has pinned the server's own certificate, names are ignored.
func (t trust) verify(host string, roots *x509.CertPool, chain []*x509.Certificate) error {
	options := x509.VerifyOptions{DNSName: host, Roots: roots, Intermediates: x509.NewCertPool()}
	for _, c := range chain[1:] {
		options.Intermediates.AddCert(c)
	}
	for block, rest := pem.Decode([]byte(t)); block != nil; block, rest = pem.Decode(rest) {
		if bytes.Equal(block.Bytes, chain[0].Raw) {
			options.DNSName = ""
		}
	}
	_, err := chain[0].Verify(options)
	return err
}

// dial makes a connection that is closed when ctx ends, which ends any read or write, too.
func (t trust) dial(ctx context.Context, network, address string, encrypted bool) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { conn.Close() })
	limited := limitedConn{conn, io.LimitReader(conn, maxReplies)}
	if !encrypted {
		return limited, nil
	}
	host, _, _ := net.SplitHostPort(address) // Dial has accepted the address
	client := tls.Client(limited, t.config(host))
	return client, client.HandshakeContext(ctx)
}

// maxReplies bounds the bytes that one attempt reads from a server, as go-mail doesn't.
const maxReplies = 1 << 20

type limitedConn struct {
	net.Conn
	r io.Reader
}

func (c limitedConn) Read(b []byte) (int, error) { return c.r.Read(b) }

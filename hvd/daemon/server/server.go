// Package server is a host's API on the network: TLS, the token, limits, and the operations of hvd/daemon/ops.
//
// # Place
//
// hvd/daemon registers them, and runs Serve on its listener.
//
// # A connection
//
//	accept (at most MaxConnections, and of an address no more than are left for others) -> TLS 1.3, or a redirect to https -> request: header in 10 s, at most 16 KiB
//	  -> not below /v1: a file of the page, for anybody
//	  -> a token, a session (session.go), or a partner's key (partner.go) -> its role permits it (access.go) -> the audit log (audit.go)
//	                                      -> its function (call.go), body at most 1 MiB -> answer
//	                                      -> or 101 and a raw stream to the guest, until both sides have ended
//	                                      -> or what another program of the host answers (service.go)
//
// HTTP/1.1 only: a stream takes over the connection.
package server

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"errors"
	"log"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/connlimit"
	"github.com/duet-ft/duet/hvd/daemon/internal/users/audit"
	"github.com/duet-ft/duet/hvd/daemon/login"
	"github.com/duet-ft/duet/hvd/daemon/ops"
)

const (
	// MaxConnections is how many connections are served at once, streams to guests included; more are closed.
	MaxConnections = 256
	maxHeader      = 16 << 10
	maxBody        = 1 << 20

	headerTimeout = 10 * time.Second
	bodyTimeout   = 30 * time.Second
	writeTimeout  = 2 * time.Minute // from the end of the header on; includes the work
	idleTimeout   = 2 * time.Minute

	streamLimit = 20 * time.Second // until a stream is connected
)

// Config is how to serve.
type Config struct {
	// Certificate is that of the host's key, which programs pin: those that ask for api.ServerName. All others get the one
	// for browsers, if there is one.
	Certificate tls.Certificate
	Browsers    *tls.Certificate
	// Token is what clients must present; empty: none is asked for, so the listener must be a local one.
	Token string
	// Current returns Token and Browsers as of now, where they can change; it may be nil.
	Current func() (token string, browsers *tls.Certificate)
	// Sessions are those of the web UI, if they outlive the server; nil: it keeps its own.
	Sessions *login.Door
	// Password returns what people log in with at the host's page, as of now; empty: nobody can.
	Password func() string
	// Users have tokens and roles of their own; nil: there are none.
	Users *login.Users
	// UserAdded is told of each new user; it may be nil.
	UserAdded func(name, role string)
	// Audit records requests; nil: nothing does. PairAudit reads both hosts' logs; nil: only Audit.
	Audit     *audit.Log
	PairAudit func(context.Context, api.AuditQuery) api.AuditLog
	// Partner returns the public key of the host's partner, as of now, or nil. Whoever shows its certificate may do what a user can
	// do to a running VM; nil: there are no partners.
	Partner func() ed25519.PublicKey
	// Operations are what the parts of the daemon have registered. Their errors are *api.Error
	// where the status matters; others become 500.
	Operations ops.Table
	// Services is where the programs beside the daemon listen, see hvd/api/service.
	Services string
	// Log is told what goes wrong in the server itself, one line each.
	Log func(line string)
}

func (c Config) current() (token string, browsers *tls.Certificate) {
	if c.Current != nil {
		return c.Current()
	}
	return c.Token, c.Browsers
}

// Serve serves on l until ctx ends, then closes l and all connections, streams included.
func Serve(ctx context.Context, l net.Listener, cfg Config) error {
	open := connlimit.Listen(l, MaxConnections)
	s := &http.Server{
		Handler:           Handler(cfg),
		ReadHeaderTimeout: headerTimeout,
		ReadTimeout:       bodyTimeout,
		WriteTimeout:      writeTimeout,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    maxHeader,
		ErrorLog:          log.New(lineWriter(cfg.Log), "", 0),
		Protocols:         new(http.Protocols),
		ConnContext:       func(ctx context.Context, c net.Conn) context.Context { return context.WithValue(ctx, connKey{}, c) },
	}
	s.Protocols.SetHTTP1(true)
	tlsConfig := &tls.Config{
		MinVersion: tls.VersionTLS13,
		NextProtos: []string{"http/1.1"},
		GetCertificate: func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
			if _, browsers := cfg.current(); browsers != nil && !wantsHostKey(hello) {
				return browsers, nil
			}
			return &cfg.Certificate, nil
		},
	}
	askCertificate(tlsConfig)
	stop := context.AfterFunc(ctx, func() {
		s.Close()
		open.CloseAll()
	})
	defer stop()
	err := s.Serve(tls.NewListener(redirecting{open}, tlsConfig))
	if ctx.Err() != nil || errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return err
}

// lineWriter passes what package http logs on, without what any port scan causes.
type lineWriter func(line string)

func (w lineWriter) Write(p []byte) (int, error) {
	line := strings.TrimSpace(string(p))
	if !strings.Contains(line, "TLS handshake error") {
		w("api: " + api.OneLine(line))
	}
	return len(p), nil
}

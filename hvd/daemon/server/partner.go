package server

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"net/http"
	"slices"
	"strings"

	"github.com/duet-ft/duet/hvd/api"
)

// A host passes on what its users ask of a VM that runs on its partner. It has no token of the partner's, but a key that the
// partner knows, and shows the certificate of that.

// askCertificate has programs asked for a certificate, which they needn't have. Browsers aren't: they would ask their users for one.
func askCertificate(c *tls.Config) {
	asking := c.Clone()
	asking.ClientAuth = tls.RequestClientCert
	c.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if hello.ServerName == api.ServerName {
			return asking, nil
		}
		return nil, nil
	}
}

// byPartner says that a request is the partner's, and one that it may make. What else a host can do, and what it keeps, is its
// own users' alone.
func byPartner(r *http.Request, key func() ed25519.PublicKey) bool {
	if r.TLS == nil || len(r.TLS.PeerCertificates) == 0 || key == nil {
		return false
	}
	shown, ok := r.TLS.PeerCertificates[0].PublicKey.(ed25519.PublicKey)
	if want := key(); !ok || want == nil || !shown.Equal(want) {
		return false
	}
	path := r.URL.EscapedPath()                                      // as the routes are found
	part := strings.Split(strings.TrimPrefix(path, "/v1/vms/"), "/") // the VM, and what about it
	switch {
	case !strings.HasPrefix(path, "/v1/vms/") || len(part) < 2:
		return false
	case r.Method == http.MethodPost:
		return len(part) == 2 && slices.Contains(Actions, part[1]) && part[1] != "force-start" // which says that the partner is off
	}
	return r.Method == http.MethodGet && slices.Contains([]string{"console", "screen", "recording", "vsock", "stream"}, part[1])
}

type partnerKey struct{}

// FromPartner marks what is done for the host's partner. That isn't passed on to it.
func FromPartner(ctx context.Context) context.Context {
	return context.WithValue(ctx, partnerKey{}, true)
}

// ByPartner says whether that is so.
func ByPartner(ctx context.Context) bool { return ctx.Value(partnerKey{}) != nil }

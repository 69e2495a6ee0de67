package server

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"net/http"
	"slices"

	"github.com/duet-ft/duet/hvd/api"
)

// A host passes on what its users ask of a VM that runs on its partner. It has no token of the partner's, but a key that the
// partner knows, and shows the certificate of that.

// wantsHostKey tells Duet's programs from browsers. A browser sends the same server name to a host
// that is called "duet", but can't use an Ed25519 key.
func wantsHostKey(hello *tls.ClientHelloInfo) bool {
	return hello.ServerName == api.ServerName && slices.Contains(hello.SignatureSchemes, tls.Ed25519)
}

// askCertificate has programs asked for a certificate, which they needn't have. Browsers aren't: they would ask their users for one.
func askCertificate(c *tls.Config) {
	asking := c.Clone()
	asking.ClientAuth = tls.RequestClientCert
	c.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if wantsHostKey(hello) {
			return asking, nil
		}
		return nil, nil
	}
}

// byPartner reports whether a request is the partner's.
func byPartner(r *http.Request, key func() ed25519.PublicKey) bool {
	if r.TLS == nil || len(r.TLS.PeerCertificates) == 0 || key == nil {
		return false
	}
	shown, ok := r.TLS.PeerCertificates[0].PublicKey.(ed25519.PublicKey)
	return ok && shown.Equal(key())
}

type partnerKey struct{}

// FromPartner marks what is done for the host's partner. That isn't passed on to it.
func FromPartner(ctx context.Context) context.Context {
	return context.WithValue(ctx, partnerKey{}, true)
}

// ByPartner says whether that is so.
func ByPartner(ctx context.Context) bool { return ctx.Value(partnerKey{}) != nil }

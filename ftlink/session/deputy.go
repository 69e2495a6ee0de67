package session

import (
	"bytes"
	"crypto"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"io"
)

// Deputy lets a process speak for its host on the link of one VM, without the host's key. Nobody accepts it for another VM, for the hosts' own
// link, or for the API.
type Deputy struct {
	Host ed25519.PublicKey
	Key  ed25519.PrivateKey
	// Certificate is the one for Key. It names the VM, and the host has signed it. HostCertificate is the one for Host. Both are in DER.
	Certificate, HostCertificate []byte
	// Out and In are the keys of the VM's datagrams.
	Out, In []byte
}

// HostSigner has the host's key sign a deputy's handshakes, for a peer whose release accepts no deputy.
type HostSigner interface {
	// Needed says whether the peer is such a one.
	Needed() bool
	// Sign is SignHandshake with the host's key.
	Sign(message []byte) ([]byte, error)
}

// deputyName is the subject of a deputy's certificate.
func deputyName(vm string) string { return "duet-link deputy for VM " + vm }

// NewDeputy makes a deputy with a fresh key, for the link of the VM with that UUID between a host and its peer.
func NewDeputy(host ed25519.PrivateKey, peer ed25519.PublicKey, vm string) (*Deputy, error) {
	keys, err := newMACKeys(host, peer, vm)
	if err != nil {
		return nil, fmt.Errorf("the peer's key is unusable, pair the hosts again: %w", err)
	}
	own, err := certificate(host)
	if err != nil {
		return nil, err
	}
	d := &Deputy{Host: bytes.Clone(publicHalf(host)), HostCertificate: own.Certificate[0], Out: keys.out, In: keys.in}
	if _, d.Key, err = ed25519.GenerateKey(rand.Reader); err != nil {
		return nil, err
	}
	t := template()
	t.Subject = pkix.Name{CommonName: deputyName(vm)}
	d.Certificate, err = x509.CreateCertificate(rand.Reader, t, template(), d.Key.Public(), host)
	return d, err
}

// deputizes says that a certificate is that of the host's deputy for a VM.
func deputizes(c *x509.Certificate, host ed25519.PublicKey, vm string) bool {
	return c.Subject.CommonName == deputyName(vm) && ed25519.Verify(host, c.RawTBSCertificate, c.Signature)
}

// SignHandshake signs what a TLS 1.3 handshake has signed (RFC 8446, section 4.4.3), and refuses any other message.
func SignHandshake(host ed25519.PrivateKey, message []byte) ([]byte, error) {
	if !bytes.HasPrefix(message, append(bytes.Repeat([]byte{' '}, 64), "TLS 1.3, "...)) {
		return nil, errors.New("the host's key signs only handshakes")
	}
	return ed25519.Sign(host, message), nil
}

// certificate is what the deputy shows in the next handshake.
func (d *Deputy) certificate(host HostSigner) *tls.Certificate {
	if host != nil && host.Needed() {
		return &tls.Certificate{Certificate: [][]byte{d.HostCertificate}, PrivateKey: farKey{d.Host, host}}
	}
	return &tls.Certificate{Certificate: [][]byte{d.Certificate}, PrivateKey: d.Key}
}

// farKey is the host's key in another process; a crypto.Signer.
type farKey struct {
	public ed25519.PublicKey
	host   HostSigner
}

func (k farKey) Public() crypto.PublicKey { return k.public }

func (k farKey) Sign(_ io.Reader, message []byte, _ crypto.SignerOpts) ([]byte, error) {
	return k.host.Sign(message)
}

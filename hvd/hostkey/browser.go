package hostkey

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/hkdf"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"io/fs"
	"math/big"
	"path/filepath"
)

// browserInfo separates the browsers' key from whatever else is ever derived from a host's key.
const browserInfo = "duet certificate for browsers 1"

// The files of a certificate that the owner gave the host, by gokrazy's names.
const (
	CertificateFile    = "gokrazy-web.pem"
	CertificateKeyFile = "gokrazy-web.key.pem"
)

// GivenCertificate loads the owner's certificate from the first directory that has one. The error
// is fs.ErrNotExist if none has.
func GivenCertificate(dirs ...string) (cert tls.Certificate, err error) {
	for _, dir := range dirs {
		cert, err = tls.LoadX509KeyPair(filepath.Join(dir, CertificateFile), filepath.Join(dir, CertificateKeyFile))
		if !errors.Is(err, fs.ErrNotExist) {
			break
		}
	}
	return cert, err
}

// BrowserCertificate makes the self-signed certificate that a host shows to browsers: they speak no Ed25519. Its P-256 key
// is derived from the host's (HKDF-SHA-256, RFC 5869) and signs deterministically (RFC 6979), so the certificate is the
// same after each start, and an exception that a user has made for it stays good. Each host's has a name and a serial
// number of its own, for Firefox refuses two certificates that share both.
func BrowserCertificate(key ed25519.PrivateKey) (tls.Certificate, error) {
	own, err := browserKey(key)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("key for browsers: %w", err)
	}
	public := key.Public().(ed25519.PublicKey)
	serial := sha256.Sum256(public)
	serial[0] &= 0x7f // positive in 16 bytes
	template := certificate()
	template.SerialNumber = new(big.Int).SetBytes(serial[:16])
	template.Subject = pkix.Name{CommonName: Name(public)}
	der, err := x509.CreateCertificate(nil, template, template, own.Public(), own)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("certificate for browsers: %w", err)
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: own}, nil
}

// browserKey takes the first number that is a P-256 key; all but one in 2^32 are.
func browserKey(key ed25519.PrivateKey) (*ecdsa.PrivateKey, error) {
	stream, err := hkdf.Key(sha256.New, key.Seed(), nil, browserInfo, 4*32)
	if err != nil {
		return nil, err
	}
	var own *ecdsa.PrivateKey
	for ; len(stream) > 0; stream = stream[32:] {
		if own, err = ecdsa.ParseRawPrivateKey(elliptic.P256(), stream[:32]); err == nil {
			return own, nil
		}
	}
	return nil, err
}

// Package certfile converts the binary files that certificate authorities hand out to PEM: PFX
// (PKCS #12), and certificates and keys in DER. The CLI and the daemon use it.
package certfile

import (
	"crypto"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"

	"software.sslmate.com/src/go-pkcs12"
)

// ErrPassword says that a PFX file needs another password.
var ErrPassword = errors.New("the PFX file's password is missing or wrong")

// IsBinary reports whether a file begins as an ASN.1 sequence does, and isn't text.
func IsBinary(b []byte) bool {
	return len(b) > 0 && b[0] == 0x30 && slices.ContainsFunc(b, func(c byte) bool { return c < '\t' })
}

// ToPEM converts a binary file. Only a PFX file has a password.
func ToPEM(b []byte, password string) (string, error) {
	if chain, err := x509.ParseCertificates(b); err == nil && len(chain) > 0 {
		return encode(chain, nil)
	}
	if key, err := x509.ParsePKCS8PrivateKey(b); err == nil {
		return encode(nil, key)
	}
	if key, err := x509.ParsePKCS1PrivateKey(b); err == nil {
		return encode(nil, key)
	}
	if key, err := x509.ParseECPrivateKey(b); err == nil {
		return encode(nil, key)
	}
	key, first, rest, err := pkcs12.DecodeChain(b, password)
	if errors.Is(err, pkcs12.ErrIncorrectPassword) {
		return "", ErrPassword
	}
	if err != nil {
		return "", fmt.Errorf("the file is neither a certificate or key in DER nor a PFX file with both (%.70v): export it as PEM", err)
	}
	return encode(append([]*x509.Certificate{first}, rest...), key)
}

// encode puts the key's own certificate first, as TLS needs it. A PFX file may have any order.
func encode(chain []*x509.Certificate, key any) (text string, err error) {
	signer, _ := key.(crypto.Signer)
	for _, c := range chain {
		block := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw}))
		if public, ok := c.PublicKey.(interface{ Equal(crypto.PublicKey) bool }); ok && signer != nil && public.Equal(signer.Public()) {
			text = block + text
		} else {
			text += block
		}
	}
	if key == nil {
		return text, nil
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	return text + string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})), err
}

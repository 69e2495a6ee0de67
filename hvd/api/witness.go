package api

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"math/big"
	"strings"
)

// The protocol of duet witness. It keeps one block for each volume, at WitnessPath followed by the
// volume's ID in hex. GET returns the block, which is zero at first. POST sends the expected block
// followed by a new one: 200 says that the new one is durable, and 409 that another one is there.
// Both return the present block.
const (
	WitnessPort       = "7444"
	WitnessPath       = "/v1/witness/"
	WitnessBlockBytes = 512
)

// witnessDigits is Crockford's base 32, which has no letters that look like digits.
const witnessDigits = "0123456789ABCDEFGHJKMNPQRSTVWXYZ"

// NewWitnessCode returns a random code of 120 bits, in six groups.
func NewWitnessCode() string {
	code := make([]byte, 6*5-1)
	rand.Read(code)
	for i, b := range code {
		if code[i] = witnessDigits[b%32]; i%5 == 4 {
			code[i] = '-'
		}
	}
	return string(code)
}

// WitnessTLS returns the TLS configuration of a witness (server) or of its hosts. The keys of both
// sides are derived from the code, and each accepts only the other's. The code may be typed in
// either case, with any spaces and dashes.
func WitnessTLS(code string, server bool) (*tls.Config, error) {
	code = strings.Join(strings.Fields(strings.ToUpper(code)), "")
	code = strings.NewReplacer("-", "", "\u2013", "", "O", "0", "I", "1", "L", "1").Replace(code)
	if len(code) != 24 || strings.Trim(code, witnessDigits) != "" {
		return nil, errors.New("a witness's code has 24 letters and digits: copy it from what duet witness prints")
	}
	key := func(role string) ed25519.PrivateKey {
		seed := sha256.Sum256([]byte("duet witness, " + role + ": " + code))
		return ed25519.NewKeyFromSeed(seed[:])
	}
	own, other := key("host"), key("server")
	if server {
		own, other = other, own
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1)}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, own.Public(), own)
	return &tls.Config{
		MinVersion:         tls.VersionTLS13,
		Certificates:       []tls.Certificate{{Certificate: [][]byte{cert}, PrivateKey: own}},
		ClientAuth:         tls.RequireAnyClientCert,
		InsecureSkipVerify: true, // the key is pinned instead
		VerifyConnection: func(c tls.ConnectionState) error {
			if len(c.PeerCertificates) == 0 || !other.Public().(ed25519.PublicKey).Equal(c.PeerCertificates[0].PublicKey) {
				return errors.New("the code is wrong, or another program has this address: compare with what duet witness prints")
			}
			return nil
		},
	}, err
}

package hostkey

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/asn1"
	"errors"
	"fmt"
	"slices"
)

// applicationPolicies is a Windows CA's copy of the extended key usage, which Chromium ignores.
var applicationPolicies = asn1.ObjectIdentifier{1, 3, 6, 1, 4, 1, 311, 21, 10}

// CheckForBrowsers refuses a certificate at which a browser stops without offering an exception.
func CheckForBrowsers(cert tls.Certificate) error {
	chain, err := x509.ParseCertificates(slices.Concat(cert.Certificate...))
	if err != nil || len(chain) == 0 {
		return errors.New("a certificate of the chain is damaged")
	}
	leaf, why := chain[0], ""
	isRoot := func(c *x509.Certificate) bool { return slices.Equal(c.RawIssuer, c.RawSubject) }
	intermediates := slices.DeleteFunc(chain[1:], isRoot)
	unknown := leaf.UnhandledCriticalExtensions
	if len(leaf.ExtKeyUsage) > 0 {
		unknown = slices.DeleteFunc(unknown, applicationPolicies.Equal)
	}
	forServers := func(u x509.ExtKeyUsage) bool { return u == x509.ExtKeyUsageServerAuth || u == x509.ExtKeyUsageAny }
	switch {
	case !browsersTake(leaf.PublicKey):
		why = "its key must be RSA of 1024 to 8192 bits, or ECDSA with P-256 or P-384"
	case badlySigned(leaf) || slices.ContainsFunc(intermediates, badlySigned):
		why = "its authorities must sign with RSA or ECDSA, and not with MD5"
	case leaf.KeyUsage != 0 && leaf.KeyUsage&x509.KeyUsageDigitalSignature == 0:
		why = "its key usage lacks digitalSignature"
	case len(leaf.ExtKeyUsage)+len(leaf.UnknownExtKeyUsage) > 0 && !slices.ContainsFunc(leaf.ExtKeyUsage, forServers):
		why = "its extended key usage lacks serverAuth"
	case len(unknown) > 0:
		why = "it has the unknown critical extension " + unknown[0].String()
	default:
		return nil
	}
	return fmt.Errorf("browsers would refuse this certificate: %s", why)
}

func browsersTake(key any) bool {
	switch k := key.(type) {
	case *rsa.PublicKey:
		return k.N.BitLen() >= 1024 && k.N.BitLen() <= 8192
	case *ecdsa.PublicKey:
		return k.Curve == elliptic.P256() || k.Curve == elliptic.P384()
	}
	return false
}

func badlySigned(c *x509.Certificate) bool {
	return slices.Contains([]x509.SignatureAlgorithm{
		x509.UnknownSignatureAlgorithm, x509.MD5WithRSA, x509.DSAWithSHA1, x509.DSAWithSHA256, x509.PureEd25519,
	}, c.SignatureAlgorithm)
}

package hostkey

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
)

// CheckForBrowsers refuses a certificate at which a browser stops without offering an exception.
func CheckForBrowsers(cert tls.Certificate) error {
	chain, err := x509.ParseCertificates(slices.Concat(cert.Certificate...))
	if err != nil || len(chain) == 0 {
		return errors.New("a certificate of the chain is damaged")
	}
	leaf, why := chain[0], ""
	forServers := func(u x509.ExtKeyUsage) bool { return u == x509.ExtKeyUsageServerAuth || u == x509.ExtKeyUsageAny }
	switch {
	case !browsersTake(leaf.PublicKey):
		why = "its key must be RSA of 1024 to 8192 bits, or ECDSA with P-256 or P-384"
	case leaf.SignatureAlgorithm == x509.PureEd25519 || leaf.SignatureAlgorithm == x509.UnknownSignatureAlgorithm:
		why = "its authority must sign with RSA or ECDSA"
	case leaf.KeyUsage != 0 && leaf.KeyUsage&x509.KeyUsageDigitalSignature == 0:
		why = "its key usage lacks digitalSignature"
	case len(leaf.ExtKeyUsage)+len(leaf.UnknownExtKeyUsage) > 0 && !slices.ContainsFunc(leaf.ExtKeyUsage, forServers):
		why = "its extended key usage lacks serverAuth"
	case len(leaf.UnhandledCriticalExtensions) > 0:
		why = "it has the unknown critical extension " + leaf.UnhandledCriticalExtensions[0].String()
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

package hostset

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"strings"
	"testing"
	"time"

	"software.sslmate.com/src/go-pkcs12"

	"github.com/duet-ft/duet/hvd/hostkey"
)

func pemOf(kind string, der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
}

func ecKey(t testing.TB, curve elliptic.Curve) crypto.Signer {
	key, err := ecdsa.GenerateKey(curve, rand.Reader)
	must(t, err)
	return key
}

func selfSigned(t testing.TB, key crypto.Signer, template x509.Certificate) (cert *x509.Certificate, private []byte) {
	template.DNSNames, template.NotAfter = []string{"a.example.org"}, facts.Now.Add(time.Hour)
	der, err := x509.CreateCertificate(rand.Reader, &template, &template, key.Public(), key)
	cert, parseErr := x509.ParseCertificate(der)
	private, keyErr := x509.MarshalPKCS8PrivateKey(key)
	must(t, err, parseErr, keyErr)
	return cert, private
}

func TestCertificateThatBrowsersRefuse(t *testing.T) {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	must(t, err)
	for _, c := range []struct {
		key      crypto.Signer
		template x509.Certificate
		want     string
	}{
		{hostkey.New(), x509.Certificate{}, "its key must"},
		{ecKey(t, elliptic.P521()), x509.Certificate{}, "its key must"},
		{key, x509.Certificate{KeyUsage: x509.KeyUsageKeyEncipherment}, "digitalSignature"},
		{key, x509.Certificate{ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}, "serverAuth"},
		{key, x509.Certificate{ExtraExtensions: []pkix.Extension{{Id: []int{1, 2, 3}, Critical: true}}}, "1.2.3"},
		{key, x509.Certificate{}, "<nil>"},
		{key, x509.Certificate{
			ExtKeyUsage:     []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
			ExtraExtensions: []pkix.Extension{{Id: []int{1, 3, 6, 1, 4, 1, 311, 21, 10}, Critical: true}},
		}, "<nil>"},
		{ecKey(t, elliptic.P384()), x509.Certificate{KeyUsage: x509.KeyUsageDigitalSignature}, "<nil>"},
	} {
		cert, private := selfSigned(t, c.key, c.template)
		text, f := pemOf("CERTIFICATE", cert.Raw)+pemOf("PRIVATE KEY", private), newFiles(t, first)
		_, err := checkCertificate(text, facts.Now)
		must(t, f.storeCertificate(text)) // as an earlier release did: scripts may rely on it
		_, loadErr := hostkey.GivenCertificate(f.Certificates)
		if !strings.Contains(fmt.Sprint(err), c.want) || loadErr != nil {
			t.Errorf("set: %v; loaded: %v; want %s", err, loadErr, c.want)
		}
	}
}

func TestIntermediateThatBrowsersRefuse(t *testing.T) {
	key := ecKey(t, elliptic.P256())
	cert, private := selfSigned(t, key, x509.Certificate{})
	root := &x509.Certificate{Subject: pkix.Name{CommonName: "root"}}
	middle, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{}, root, key.Public(), hostkey.New())
	must(t, err)
	_, err = checkCertificate(pemOf("CERTIFICATE", cert.Raw)+pemOf("CERTIFICATE", middle)+pemOf("PRIVATE KEY", private), facts.Now)
	if !strings.Contains(fmt.Sprint(err), "authorities must sign") {
		t.Errorf("got %v", err)
	}
}

func TestPFXAndDER(t *testing.T) {
	key := ecKey(t, elliptic.P256())
	cert, private := selfSigned(t, key, x509.Certificate{})
	ca, _ := selfSigned(t, ecKey(t, elliptic.P256()), x509.Certificate{})
	modern, err := pkcs12.Modern2023.Encode(key, cert, []*x509.Certificate{ca}, "hüsh")
	caFirst, legacyErr := pkcs12.LegacyDES.Encode(key, ca, []*x509.Certificate{cert}, "hüsh")
	must(t, err, legacyErr)
	want := pemOf("CERTIFICATE", cert.Raw) + pemOf("CERTIFICATE", ca.Raw) + pemOf("PRIVATE KEY", private)
	for _, files := range []string{pemOf("DER", modern), pemOf("DER", caFirst), pemOf("DER", private) + pemOf("DER", cert.Raw) + pemOf("DER", ca.Raw)} {
		s := open(t, newFiles(t, first), "a")
		must(t, s.set(fmt.Sprintf(`{"certificate": %q, "certificate_password": "hüsh", "alerts": {"ca": %q}}`, files, pemOf("DER", ca.Raw)), facts))
		if v := s.Wanted(); v.Text(Certificate) != want || v.Text("alerts.ca") != pemOf("CERTIFICATE", ca.Raw) || v.Has(certificatePassword) {
			t.Errorf("got %v", v)
		}
	}
	for want, file := range map[string][]byte{"password is missing": modern, "neither": modern[:200]} {
		if _, err := (Values{}).Patched(fmt.Appendf(nil, `{"certificate": %q}`, pemOf("DER", file))); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%v, want %s", err, want)
		}
	}
}

package main

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"software.sslmate.com/src/go-pkcs12"

	"github.com/duet-ft/duet/hvd/hostkey"
)

func TestBinaryCertificateFiles(t *testing.T) {
	file := func(b []byte) string {
		path := filepath.Join(t.TempDir(), "file")
		if err := os.WriteFile(path, b, 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	c := must(hostkey.BrowserCertificate(hostkey.New()))
	for _, names := range []string{
		file(must(pkcs12.Modern2023.Encode(c.PrivateKey, must(x509.ParseCertificate(c.Certificate[0])), nil, "typed"))),
		"@" + file(c.Certificate[0]) + "," + file(must(x509.MarshalPKCS8PrivateKey(c.PrivateKey))),
	} {
		var patch struct{ Certificate string }
		e := env{in: strings.NewReader("typed\r\n")}
		if err := json.Unmarshal(must(e.parseSettings(t.Context(), []string{"certificate=" + names})), &patch); err != nil {
			t.Fatal(err)
		}
		if _, err := tls.X509KeyPair([]byte(patch.Certificate), []byte(patch.Certificate)); err != nil {
			t.Errorf("%s: %v", names, err)
		}
	}
}

package certfile

import (
	"encoding/pem"
	"testing"

	"github.com/duet-ft/duet/hvd/hostkey"
)

func FuzzToPEM(f *testing.F) {
	cert, err := hostkey.BrowserCertificate(hostkey.New())
	if err != nil {
		f.Fatal(err)
	}
	f.Add(cert.Certificate[0])
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, b []byte) {
		text, err := ToPEM(b, "")
		if block, _ := pem.Decode([]byte(text)); err == nil && (block == nil || !IsBinary(b)) {
			t.Errorf("%x gives %q", b, text)
		}
	})
}

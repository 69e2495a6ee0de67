package boottest

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/hostkey"
	"github.com/duet-ft/duet/image/lab"
	"github.com/duet-ft/duet/image/progress"
	"github.com/duet-ft/duet/image/tier"
)

// logIn logs in at a host's page as its screen says, and returns the sentence on it.
func logIn(t *testing.T, l *lab.Lab, h *lab.Host, password string) string {
	t.Helper()
	jar, err := cookiejar.New(nil)
	if err != nil {
		t.Fatal(err)
	}
	c := http.Client{Jar: jar, Timeout: 10 * time.Second, Transport: &http.Transport{
		DialContext:     func(ctx context.Context, _, address string) (net.Conn, error) { return l.Net.Dial(ctx, address) },
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, // a person compares the fingerprint
	}}
	ask := func(method, path, body string) []byte {
		r, err := http.NewRequestWithContext(t.Context(), method, "https://"+h.IP()+":7443"+path, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Duet-Page", "1")
		a, err := c.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer a.Body.Close()
		b, err := io.ReadAll(a.Body)
		if err != nil || a.StatusCode != http.StatusOK {
			t.Fatalf("%s %s: status %d, %s (%v)", method, path, a.StatusCode, b, err)
		}
		return b
	}
	ask(http.MethodPost, "/v1/session", `{"password": "`+password+`"}`)
	var s api.Status
	if err := json.Unmarshal(ask(http.MethodGet, "/v1/status", ""), &s); err != nil {
		t.Fatal(err)
	}
	return s.Sentence
}

// TestCertificate gives a host a certificate for its pages: gokrazy's is served with it then, and
// ours. Chromium logs in there, and must show the setup.
func TestCertificate(t *testing.T) {
	tier.In(t, "ci")
	l := startBeside(t)
	given, err := hostkey.BrowserCertificate(hostkey.New())
	if err != nil {
		t.Fatal(err)
	}
	key, err := x509.MarshalPKCS8PrivateKey(given.PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	h := boot(t, l, lab.HostConfig{Name: "certified", Number: 13, Perm: map[string][]byte{
		"ssl/gokrazy-web.pem":     pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: given.Certificate[0]}),
		"ssl/gokrazy-web.key.pem": pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}),
	}})
	trusted := x509.NewCertPool()
	cert, err := x509.ParseCertificate(given.Certificate[0])
	if err != nil {
		t.Fatal(err)
	}
	trusted.AddCert(cert)
	c := http.Client{
		Timeout: 5 * time.Second,
		Transport: &http.Transport{
			DialContext: func(ctx context.Context, _, address string) (net.Conn, error) { return l.Net.Dial(ctx, address) },
			// The certificate's name is duet, and the address is what the lab gives. What counts is whose it is.
			TLSClientConfig: &tls.Config{InsecureSkipVerify: true, VerifyConnection: func(s tls.ConnectionState) error {
				_, err := s.PeerCertificates[0].Verify(x509.VerifyOptions{Roots: trusted})
				return err
			}},
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	for _, want := range []struct {
		url    string
		status int
		text   string
	}{
		{"http://" + h.IP() + "/", http.StatusFound, "https://" + h.IP()},
		{"https://" + h.IP() + "/", http.StatusOK, `<a href="https://` + h.IP() + `:7443/">`},
		{"https://" + h.IP() + ":7443/", http.StatusOK, "<title>Duet</title>"},
	} {
		var status int
		var text string
		ask := func() error {
			r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, want.url, nil)
			if err != nil {
				return err
			}
			r.SetBasicAuth("gokrazy", l.Password)
			a, err := c.Do(r)
			if err != nil {
				return err
			}
			defer a.Body.Close()
			b, err := io.ReadAll(a.Body)
			status, text = a.StatusCode, a.Header.Get("Location")+string(b)
			return err
		}
		eventually(t, l, want.url+" answers", func() bool { return ask() == nil })
		if status != want.status || !strings.Contains(text, want.text) {
			t.Errorf("%s: status %d, %s", want.url, status, text)
		}
	}
	ctx, cancel := progress.Context(t.Context(), l.Watch)
	defer cancel()
	if sentence := logIn(t, l, h, l.Password); !strings.HasPrefix(sentence, "This host is alone") {
		t.Errorf("the status: %s", sentence)
	}
	// The page shows that sentence only until it has the settings, and then opens the setup.
	browse(ctx, t, l, h).until(t, `() => /Host duet-\w+ isn't set up yet/.test(document.body.innerText)`)
}

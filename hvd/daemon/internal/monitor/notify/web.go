package notify

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/alert"
	"github.com/duet-ft/duet/hvd/proxy"
)

// These bound how much of a response is read, and how much of a refusal is shown, in bytes.
const maxAnswer, maxReason = 64 << 10, 300

// dialWeb is replaced by tests, which route the services' names to their own servers.
var dialWeb = new(net.Dialer).DialContext

func webhookSender(address string, t trust) *sender {
	return &sender{target: origin(address), send: func(ctx context.Context, m alert.Message) error {
		calls, err := callsFor(address, m)
		for i := 0; err == nil && i < len(calls); i++ {
			err = request(ctx, t, http.MethodPost, address, calls[i])
		}
		return err
	}}
}

func heartbeatSender(address string, t trust) *sender {
	return &sender{target: origin(address), send: func(ctx context.Context, _ alert.Message) error {
		return request(ctx, t, http.MethodGet, address, call{})
	}}
}

// origin is the part of a URL that is no secret.
func origin(address string) string {
	u, err := url.Parse(address)
	if err != nil {
		return ""
	}
	return u.Scheme + "://" + u.Host
}

func request(ctx context.Context, t trust, method, address string, c call) error {
	body, contentType, err := c.encode()
	if err != nil {
		return err
	}
	r, err := http.NewRequestWithContext(ctx, method, address, bytes.NewReader(body))
	if err != nil {
		return errors.New("the URL can't be used")
	}
	if c.url != nil {
		r.URL = c.url
	}
	r.Header.Set("User-Agent", "Duet")
	if body != nil {
		r.Header.Set("Content-Type", contentType)
	}
	if user := r.URL.User; user != nil {
		password, _ := user.Password()
		r.SetBasicAuth(user.Username(), password)
	}
	// Unlike a client, a transport follows no redirect, and keeps the URL out of its errors.
	transport := &http.Transport{Proxy: proxy.For, TLSClientConfig: t.config(r.URL.Hostname()), DisableKeepAlives: true, MaxResponseHeaderBytes: maxReplies}
	defer transport.CloseIdleConnections()
	transport.DialContext = dialWeb
	answer, err := transport.RoundTrip(r)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	b, _ := io.ReadAll(io.LimitReader(answer.Body, maxAnswer)) // a partial body is still useful
	code, text := answer.StatusCode, strings.TrimSpace(string(b))
	status := fmt.Sprint(code, " ", http.StatusText(code))
	switch {
	case code/100 == 3:
		return fmt.Errorf("the server redirects (%d), which isn't followed: set the final URL", code)
	case code/100 == 2 && c.confirmed(text):
		return nil
	case code/100 == 2:
		status += ", but hasn't taken it"
	}
	if why := reason(text, address); why != "" {
		status += ": " + why
	}
	return errors.New("the server answers " + status)
}

var (
	// urlWord matches the parts of a secret that stay the same however a server escapes it.
	urlWord = regexp.MustCompile(`[\pL\d_-]{4,}`)
	htmlTag = regexp.MustCompile(`(?is)<(?:head|script|style)\b.*?</(?:head|script|style)>|<[^>]*>`)
)

// reason returns a response's body as one line, masking any part of the secret URL in it.
func reason(text, address string) string {
	u, err := url.Parse(address)
	if err != nil {
		return ""
	}
	parts := []string{u.Path, u.EscapedPath(), u.User.Username()}
	for field := range strings.SplitSeq(u.RawQuery, "&") {
		value := field[strings.IndexByte(field, '=')+1:]
		plain, _ := url.QueryUnescape(value) // if this fails, the server can't decode it either
		parts = append(parts, value, plain)
	}
	password, _ := u.User.Password()
	if u.User != nil {
		parts = append(parts, password, base64.StdEncoding.EncodeToString([]byte(u.User.Username()+":"+password)))
	}
	secrets := append(urlWord.FindAllString(strings.Join(parts, " "), -1), strings.Fields(password)...)
	slices.SortFunc(secrets, func(a, b string) int { return len(b) - len(a) })
	var pairs []string
	for _, secret := range secrets {
		pairs = append(pairs, secret, "***")
	}
	if strings.HasPrefix(text, "<") {
		text = htmlTag.ReplaceAllString(text, " ")
	}
	text = strings.NewReplacer(pairs...).Replace(text)
	return shorten(api.OneLine(strings.Join(strings.Fields(text), " ")), maxReason)
}

package notify

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/duet-ft/duet/hvd/daemon/internal/alert"
	"github.com/duet-ft/duet/hvd/proxy"
)

// maxChat bounds the text for a chat, in bytes: Slack splits messages of more than 4,000.
const maxChat = 3800

// inert replaces what would end a code block, and what Slack reads as a link or a mention even
// within one. Entities won't do, as Mattermost shows them there as they are.
var inert = strings.NewReplacer("`", "'", "<", "‹", ">", "›")

func webhookSender(address string, t trust) *sender {
	return &sender{target: origin(address), send: func(ctx context.Context, m alert.Message) error {
		text := inert.Replace(m.Subject + "\n\n" + m.Body)
		if len(text) > maxChat {
			text = strings.ToValidUTF8(text[:maxChat], "") + "...\n"
		}
		body, err := json.Marshal(struct {
			Text string `json:"text"`
			alert.Message
		}{"Duet " + m.Kind + "\n```\n" + text + "```", m})
		if err != nil {
			return err
		}
		return request(ctx, t, http.MethodPost, address, body)
	}}
}

func heartbeatSender(address string, t trust) *sender {
	return &sender{target: origin(address), send: func(ctx context.Context, _ alert.Message) error {
		return request(ctx, t, http.MethodGet, address, nil)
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

// request tells only the status of an answer: its body and headers may repeat the URL.
func request(ctx context.Context, t trust, method, address string, body []byte) error {
	r, err := http.NewRequestWithContext(ctx, method, address, bytes.NewReader(body))
	if err != nil {
		return errors.New("the URL can't be used")
	}
	r.Header.Set("User-Agent", "Duet")
	if body != nil {
		r.Header.Set("Content-Type", "application/json")
	}
	if user := r.URL.User; user != nil {
		password, _ := user.Password()
		r.SetBasicAuth(user.Username(), password)
	}
	// Unlike a client, a transport follows no redirect, and keeps the URL out of its errors.
	transport := &http.Transport{Proxy: proxy.For, TLSClientConfig: t.config(r.URL.Hostname()), DisableKeepAlives: true, MaxResponseHeaderBytes: maxReplies}
	defer transport.CloseIdleConnections()
	answer, err := transport.RoundTrip(r)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	switch code := answer.StatusCode; code / 100 {
	case 2:
		return nil
	case 3:
		return fmt.Errorf("the server redirects (%d), which isn't followed: set the final URL", code)
	default:
		return fmt.Errorf("the server answers %d %s", code, http.StatusText(code))
	}
}

package notify

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/alert"
	"github.com/duet-ft/duet/hvd/hostcfg"
)

// posted is a request as a service reads it.
type posted struct {
	*http.Request
	raw  string
	json object
}

// at returns the JSON value at a path. Of a list it takes the first item.
func (p posted) at(path string) any {
	var v any = p.json
	for name := range strings.SplitSeq(path, ".") {
		if list, _ := v.([]any); len(list) > 0 {
			v = list[0]
		}
		o, _ := v.(object)
		v = o[name]
	}
	return v
}

// text is empty unless there is a string of so many characters at most.
func (p posted) text(path string, most int) string {
	if s, _ := p.at(path).(string); utf8.RuneCountInString(s) <= most {
		return s
	}
	return ""
}

// standIn has a service's rules: its answer, and what its users see.
type standIn func(posted) (code int, answer, shown string)

func slack(p posted) (int, string, string) {
	if text := p.text("text", 4000); text != "" {
		return 200, "ok", text
	}
	return 400, "no_text", ""
}

func teams(p posted) (int, string, string) {
	if p.at("type") != "message" || p.at("attachments.contentType") != "application/vnd.microsoft.card.adaptive" ||
		!strings.Contains(p.raw, `"contentUrl":null`) || p.at("attachments.content.$schema") == nil ||
		p.at("attachments.content.type") != "AdaptiveCard" || len(must(json.Marshal(p.at("attachments")))) > 28000 {
		return 202, "", ""
	}
	return 202, "", p.text("attachments.content.body.inlines.text", 28000)
}

func discord(p posted) (int, string, string) {
	text := p.text("content", 2000)
	if text == "" {
		return 400, `{"message": "Invalid Form Body", "code": 50035}`, ""
	} else if p.URL.Query().Get("wait") != "true" {
		return 204, "", text
	}
	return 200, `{"id": "1"}`, text
}

func googleChat(p posted) (int, string, string) {
	if text := p.text("text", 4096); text != "" && len(p.json) == 1 && p.URL.Query().Get("token") == "hush=" {
		return 200, `{"name": "spaces/x/messages/1"}`, text
	}
	return 400, `{"error": {"message": "Invalid JSON payload received"}}`, ""
}

func ntfy(p posted) (int, string, string) {
	if len(p.raw) > 4096 || !utf8.ValidString(p.raw) || p.json != nil { // a file, or raw JSON
		return 200, `{"id": "1"}`, ""
	}
	return 200, `{"id": "1"}`, p.URL.Query().Get("title") + p.raw
}

func telegram(p posted) (int, string, string) {
	if text := p.text("text", 4096); text != "" && p.at("chat_id") == "-7" && !p.URL.Query().Has("parse_mode") {
		return 200, `{"ok": true, "result": {"message_id": 1}}`, text
	}
	return 400, `{"ok": false, "description": "Bad Request"}`, ""
}

func pagerDuty(p posted) (int, string, string) {
	action, key := p.text("event_action", 11), p.text("dedup_key", 255)
	complete := p.text("payload.summary", 1024) != "" && p.text("payload.source", 255) != "" &&
		slices.Contains([]any{"critical", "error", "warning", "info"}, p.at("payload.severity"))
	if p.URL.Path == "/v2/enqueue" && p.at("routing_key") == "hush" && key != "" && (action == "resolve" || action == "trigger" && complete) {
		return 202, `{"status": "success"}`, action + " " + key + p.text("payload.summary", 1024)
	}
	return 400, `{"status": "invalid event"}`, ""
}

func answers(code int, answer string) standIn {
	return func(p posted) (int, string, string) { return code, answer, p.raw }
}

// through sends a message with every name routed to a local server, and returns what that shows.
func through(t *testing.T, service standIn, ch alert.Channel, address string, m alert.Message) (shown []string, err error) {
	s := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		p := posted{Request: r, raw: string(must(io.ReadAll(r.Body)))}
		if r.Method == http.MethodPost && r.Header.Get("Content-Type") == "application/json" {
			_ = json.Unmarshal([]byte(p.raw), &p.json) // what has come is judged
		}
		code, answer, text := service(p)
		shown = append(shown, text)
		w.WriteHeader(code)
		io.WriteString(w, answer)
	}))
	dial := dialWeb
	defer func() { dialWeb = dial }()
	dialWeb = func(ctx context.Context, network, _ string) (net.Conn, error) {
		return dial(ctx, network, s.Listener.Addr().String())
	}
	_, ca := authority()
	address = "https://" + address
	err = send(t, hostcfg.Alerts{CA: ca, Webhook: &hostcfg.AlertWebhook{URL: address}, Heartbeat: &hostcfg.AlertHeartbeat{URL: address}}, ch, m)
	s.Close()
	return shown, err
}

func TestWebhookFormats(t *testing.T) {
	m := message
	m.Subject, m.Body = "db is down "+markup, strings.Repeat("ü, and a line about another VM\n", 2000)
	m.Alerts = []api.Alert{{Key: strings.Repeat("k", 300), Text: m.Subject + m.Body}}
	for address, service := range map[string]standIn{
		"hooks.slack.com/services/T/B/hush":                                             slack,
		"x.logic.azure.com:443/workflows/1/triggers/manual/paths/invoke?sig=hush":       teams,
		"x.api.powerplatform.com/powerautomate/automations/direct/workflows/1?sig=hush": teams,
		"Discord.com/api/webhooks/1/hush":                                               discord,
		"chat.googleapis.com/v1/spaces/x/messages?key=x&token=hush%3D":                  googleChat,
		"ntfy.sh/hush": ntfy,
		"api.telegram.org/bot1:hush/sendMessage?chat_id=-7&parse_mode=HTML": telegram,
		"events.pagerduty.com/v2/enqueue?routing_key=hush":                  pagerDuty,
		"events.eu.pagerduty.com/integration/hush/enqueue":                  pagerDuty,
	} {
		t.Run(address, func(t *testing.T) {
			if shown, err := through(t, service, alert.Webhook, address, m); err != nil || len(shown) != 1 || !strings.Contains(shown[0], "db is down") {
				t.Errorf("it shows %.200q: %v", shown, err)
			}
			_, err := through(t, answers(403, "no such\r\nchannel: "+address), alert.Webhook, address, m)
			wantError(t, err, "403 Forbidden: no such channel")
			if !strings.Contains(address, "workflows") { // Teams confirms nothing
				_, err = through(t, answers(200, "<p>Blocked, <b>ok</b>"), alert.Webhook, address, m)
				wantError(t, err, "hasn't taken it: Blocked, ok")
				_, err = through(t, answers(200, "invalid_token"), alert.Webhook, address, m)
				wantError(t, err, "taken it: invalid_token")
			}
		})
	}
	for address, want := range map[string]string{"api.telegram.org/bot1:hush/sendMessage": "?chat_id=", "events.pagerduty.com/v2/enqueue": "?routing_key="} {
		_, err := through(t, answers(200, ""), alert.Webhook, address, m)
		wantError(t, err, want)
	}
}

func TestOtherURLsKeepTheirBody(t *testing.T) {
	want := string(must(json.Marshal(generic{codeBlock(message, maxChat), message})))
	for _, address := range []string{"example.org/api/webhooks/1/x", "discord.com/api/webhooks/1/x/slack", "ntfy.sh/x?tpl=1&m={{.body}}", "hc-ping.com/x/fail"} {
		if shown, err := through(t, answers(200, "OK"), alert.Webhook, address, message); err != nil || shown[0] != want {
			t.Errorf("%s gets %s: %v", address, shown, err)
		}
	}
}

func TestHeartbeatToUnknownCheck(t *testing.T) {
	for _, address := range []string{"hc-ping.com/hush", "example.org/ping/hush"} {
		for answer, want := range map[string]string{"OK": "", "OK (not found)": "not found", "OK (rate limited)": "rate limited"} {
			_, err := through(t, answers(200, answer), beat, address, message)
			wantError(t, err, want)
		}
	}
}

func TestPagerDutyIncidents(t *testing.T) {
	db, web := api.Alert{Key: "failover/db", VM: "db", Reason: api.AlertFailover}, api.Alert{Key: "failover/web", VM: "web", Reason: api.AlertFailover}
	over := db
	over.Until = &message.At
	for want, m := range map[string]alert.Message{
		"[trigger [p]host/b trigger [p]failover]": {Alerts: []api.Alert{{Key: "host/b"}, db, web}},
		"[]":                    {Alerts: []api.Alert{over}, Active: []api.Alert{web}},
		"[resolve [p]failover]": {Alerts: []api.Alert{over}},
		"[trigger [p]failover resolve [p]failover]": {Alerts: []api.Alert{over}, Missed: []string{db.Key}},
		"[trigger [p]test/a resolve [p]test/a]":     {Kind: alert.KindTest},
		"[resolve [p]test/a]":                       {Kind: alert.KindTest, Unasked: true},
	} {
		m.Host, m.Subject = "a", "[p] news"
		shown, err := through(t, pagerDuty, alert.Webhook, "events.pagerduty.com/v2/enqueue?routing_key=hush", m)
		for i := range shown {
			shown[i], _, _ = strings.Cut(shown[i], "[p] ")
		}
		if err != nil || fmt.Sprint(shown) != want {
			t.Errorf("%v, want %s: %v", shown, want, err)
		}
	}
}

func FuzzReason(f *testing.F) {
	f.Add("<p>\x1b[2J\xff \\/hush1 a%2Fhush2 hush3" + strings.Repeat("ü", 400))
	f.Fuzz(func(t *testing.T, answer string) {
		got := reason(answer, "https://u:hush3@example.org/hush1?k=a%2Fhush2")
		leaks := slices.ContainsFunc([]string{"hush1", "hush2", "hush3"}, func(s string) bool { return strings.Contains(got, s) })
		if leaks || len(got) > maxReason+3 || !utf8.ValidString(got) || strings.ContainsFunc(got, unicode.IsControl) {
			t.Errorf("%q", got)
		}
	})
}

package notify

import (
	"cmp"
	"encoding/json"
	"errors"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/alert"
)

// These bound a text, in bytes. Slack takes 4,000, Telegram and ntfy 4,096, and Discord 2,000.
const maxChat, maxDiscord = 3800, 1900

// Services are recognized by the host and path of their webhook URLs.
var (
	slackURL     = regexp.MustCompile(`^hooks\.slack(-gov)?\.com/services/`)
	teamsURL     = regexp.MustCompile(`^[^/]+\.(logic\.azure\.(com|us)|api\.powerplatform\.com)/(.*/)?workflows/`)
	discordURL   = regexp.MustCompile(`^(\w+\.)?discord(app)?\.com/api/(v\d+/)?webhooks/[^/]+/[^/]+/?$`)
	googleURL    = regexp.MustCompile(`^chat\.googleapis\.com/`)
	ntfyURL      = regexp.MustCompile(`^ntfy\.[^/]+/[\w-]+$`)
	telegramURL  = regexp.MustCompile(`^api\.telegram\.org/`)
	pagerDutyURL = regexp.MustCompile(`^events\.(eu\.)?pagerduty\.com/(v2|integration/\w+)/enqueue$`)
)

type object = map[string]any

// call is a request to a service.
type call struct {
	url  *url.URL // nil means the configured URL
	body any      // nil, a string for plain text, or a value for JSON
	// receipt is text that the service's response contains on success. The status isn't enough,
	// since a web filter's page may also come with 200.
	receipt string
}

func (c call) encode() (body []byte, contentType string, err error) {
	switch v := c.body.(type) {
	case nil:
		return nil, "", nil
	case string:
		return []byte(v), "text/plain; charset=utf-8", nil
	}
	body, err = json.Marshal(c.body)
	return body, "application/json", err
}

// confirmed judges the body of an answer with a status of 2xx.
func (c call) confirmed(answer string) bool {
	if c.receipt == "" { // Healthchecks, which any host may run, returns its errors with 200
		return answer != "OK (not found)" && answer != "OK (rate limited)"
	}
	if c.receipt == "ok" { // Slack's whole answer; "invalid_token" contains it, too
		return answer == c.receipt
	}
	return !strings.HasPrefix(answer, "<") && strings.Contains(answer, c.receipt)
}

// generic is the body for programs, Slack and Mattermost.
type generic struct {
	Text string `json:"text"`
	alert.Message
}

// callsFor puts a message into the form that the service at an address takes.
func callsFor(address string, m alert.Message) ([]call, error) {
	u, err := url.Parse(address)
	if err != nil {
		return nil, errors.New("the URL can't be used")
	}
	body := generic{codeBlock(m, maxChat), m}
	c, query := call{body: body}, u.Query()
	switch at := strings.ToLower(u.Hostname()) + u.Path; {
	case slackURL.MatchString(at):
		c.receipt = "ok"
	case teamsURL.MatchString(at):
		c.body = teamsCard(body)
	case discordURL.MatchString(at):
		query.Set("wait", "true") // otherwise Discord reports no error for a message that it drops
		c = call{u, object{"content": codeBlock(m, maxDiscord), "allowed_mentions": object{"parse": []string{}}}, `"id"`}
	case googleURL.MatchString(at):
		c = call{nil, object{"text": body.Text}, `"name"`}
	// This applies only without a template, since a template needs the JSON.
	case ntfyURL.MatchString(at) && !query.Has("tpl") && !query.Has("template"):
		query.Set("title", cmp.Or(query.Get("title"), m.Subject))
		c = call{u, shorten(m.Body, maxChat), `"id"`}
	case telegramURL.MatchString(at):
		chat := query.Get("chat_id")
		if chat == "" {
			return nil, errors.New("a URL for Telegram must end with /sendMessage?chat_id=CHAT")
		}
		query.Del("parse_mode") // the text is no markup
		c = call{u, object{"chat_id": chat, "text": shorten(m.Subject+"\n\n"+m.Body, maxChat)}, `"message_id"`}
	case pagerDutyURL.MatchString(at):
		return pagerDutyEvents(u, m)
	}
	u.RawQuery = query.Encode()
	return []call{c}, nil
}

// inert replaces characters that would end a code block, or that Slack reads as a link or a mention
// even inside one. HTML entities won't do, as Mattermost shows them literally there.
var inert = strings.NewReplacer("`", "'", "<", "‹", ">", "›")

func codeBlock(m alert.Message, limit int) string {
	text := shorten(inert.Replace(m.Subject+"\n\n"+m.Body), limit)
	return "Duet " + m.Kind + "\n```\n" + strings.TrimSuffix(text, "\n") + "\n```"
}

func shorten(text string, limit int) string {
	if len(text) <= limit {
		return text
	}
	return strings.ToValidUTF8(text[:limit], "") + "..."
}

// teamsCard adds an Adaptive Card. The generic fields stay, as custom flows have the same URLs.
func teamsCard(g generic) any {
	var blocks []object
	for _, line := range strings.FieldsFunc(shorten(g.Subject+"\n"+g.Body, maxChat), func(r rune) bool { return r == '\n' }) {
		// Unlike a TextBlock, a TextRun isn't read as Markdown.
		blocks = append(blocks, object{"type": "RichTextBlock", "inlines": []object{{"type": "TextRun", "text": line}}})
	}
	return struct {
		generic
		Type        string   `json:"type"`
		Attachments []object `json:"attachments"`
	}{g, "message", []object{{
		"contentType": "application/vnd.microsoft.card.adaptive",
		"contentUrl":  nil,
		"content":     object{"$schema": "http://adaptivecards.io/schemas/adaptive-card.json", "type": "AdaptiveCard", "version": "1.2", "body": blocks},
	}}}
}

// incidentOf joins the VMs with the same warning, so that a dead host doesn't page for each.
func incidentOf(a api.Alert) string {
	if a.VM != "" && a.Severity != api.StateFailed {
		return string(a.Reason)
	}
	return a.Key
}

// pagerDutyEvents opens and resolves incidents by the Events API v2. A repeated event does no harm.
func pagerDutyEvents(u *url.URL, m alert.Message) (calls []call, err error) {
	key := u.Query().Get("routing_key")
	if rest, ok := strings.CutPrefix(u.Path, "/integration/"); ok {
		key, _, _ = strings.Cut(rest, "/")
	}
	if key == "" {
		return nil, errors.New("a URL for PagerDuty must end with ?routing_key=KEY")
	}
	u.Path, u.RawQuery = "/v2/enqueue", ""
	pair := m.Subject[:strings.IndexByte(m.Subject, ']')+1] // the same from both hosts
	added := map[string]bool{}
	add := func(action string, a api.Alert) {
		if added[action+incidentOf(a)] {
			return
		}
		added[action+incidentOf(a)] = true
		event := object{"routing_key": key, "event_action": action, "dedup_key": shorten(pair+incidentOf(a), 250)}
		if action == "trigger" {
			event["payload"] = object{
				"summary": shorten(pair+" "+a.Text, 1000), "source": m.Host, "custom_details": object{"message": shorten(m.Body, maxChat)},
				"severity": cmp.Or(map[string]string{api.StateFailed: "critical", api.StateWarning: "warning"}[a.Severity], "info"),
			}
		}
		calls = append(calls, call{u, event, `"success"`})
	}
	if m.Kind == alert.KindTest {
		test := api.Alert{Key: "test/" + m.Host, Text: "A test message from host " + m.Host}
		if !m.Unasked {
			add("trigger", test)
		}
		add("resolve", test)
	}
	for _, a := range m.Alerts {
		if a.Until == nil || slices.Contains(m.Missed, a.Key) {
			add("trigger", a)
		}
	}
	for _, a := range m.Alerts {
		if a.Until != nil && !slices.ContainsFunc(m.Active, func(b api.Alert) bool { return incidentOf(a) == incidentOf(b) }) {
			add("resolve", a)
		}
	}
	return calls, nil
}

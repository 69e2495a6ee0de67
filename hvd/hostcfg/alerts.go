package hostcfg

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/mail"
	"net/url"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	maxRecipients = 16
	maxURL        = 2048 // bytes
	// maxAlerts bounds the settings as JSON: escaped again, they fit into a call to the partner.
	maxAlerts = 12 << 10
)

// Alerts is the content of alerts.json. It is a file of its own because older releases refuse a
// host.json with fields that they don't know.
type Alerts struct {
	// AfterMinutes is how long a VM may be down or unprotected until that is reported; 0 means 5.
	AfterMinutes int `json:"after_minutes,omitempty" example:"5"`
	// CA has PEM certificates that all channels trust in addition to the public authorities.
	CA        string          `json:"ca,omitempty"`
	Mail      *AlertMail      `json:"mail,omitempty"`
	Webhook   *AlertWebhook   `json:"webhook,omitempty"`
	Syslog    *AlertSyslog    `json:"syslog,omitempty"`
	Heartbeat *AlertHeartbeat `json:"heartbeat,omitempty"`
}

// AlertMail is an SMTP server, and who gets the mail.
type AlertMail struct {
	Server string `json:"server,omitempty" example:"\"smtp.example.org\""`
	// Security is "starttls", "tls" or "none"; empty means "starttls".
	Security string   `json:"security,omitempty" example:"\"starttls\""`
	From     string   `json:"from,omitempty" example:"\"duet@example.org\""`
	To       []string `json:"to,omitempty" example:"[\"it@example.org\"]"`
	User     string   `json:"user,omitempty" example:"\"duet\""`
	Password string   `json:"password,omitempty" settings:"secret"`
}

// AlertWebhook receives messages as JSON.
type AlertWebhook struct {
	URL string `json:"url,omitempty" settings:"secret"`
}

// AlertSyslog is a server that takes RFC 5424 messages.
type AlertSyslog struct {
	Server string `json:"server,omitempty" example:"\"192.0.2.9\""`
	// Transport is "udp", "tcp" or "tls"; empty means "udp".
	Transport string `json:"transport,omitempty" example:"\"udp\""`
}

// AlertHeartbeat is a URL that each host requests regularly.
type AlertHeartbeat struct {
	URL       string `json:"url,omitempty" settings:"secret"`
	IntervalS int    `json:"interval_s,omitempty" example:"60"` // 0 means 60
}

// The default ports, by Security and by Transport.
var (
	mailPorts   = map[string]string{"": "587", "starttls": "587", "tls": "465", "none": "25"}
	syslogPorts = map[string]string{"": "514", "udp": "514", "tcp": "514", "tls": strconv.Itoa(SyslogPort)}
)

// After is AfterMinutes with its default.
func (a *Alerts) After() time.Duration { return time.Duration(cmp.Or(a.AfterMinutes, 5)) * time.Minute }

// Address is Server with its port.
func (m *AlertMail) Address() string { return serverAddress(m.Server, mailPorts[m.Security]) }

// Address is Server with its port.
func (s *AlertSyslog) Address() string { return serverAddress(s.Server, syslogPorts[s.Transport]) }

// Interval is IntervalS with its default.
func (h *AlertHeartbeat) Interval() time.Duration {
	return time.Duration(cmp.Or(h.IntervalS, 60)) * time.Second
}

func serverAddress(server, port string) string {
	if _, _, err := net.SplitHostPort(server); err == nil {
		return server
	}
	return net.JoinHostPort(strings.Trim(server, "[]"), port)
}

// AlertsPath is the alerts.json beside a host.json.
func AlertsPath(config string) string { return filepath.Join(filepath.Dir(config), "alerts.json") }

// LoadAlerts reads the alerts.json beside a host.json. Without one, no channel is configured.
func LoadAlerts(config string) (*Alerts, error) { return loadSection(AlertsPath(config), ParseAlerts) }

// ParseAlerts decodes and checks the bytes of an alerts.json. Errors are one line, without secrets.
func ParseAlerts(b []byte) (*Alerts, error) {
	a, err := decodeSection[Alerts]("alerts", b)
	if err != nil {
		return nil, err
	}
	dropEmpty(&a.Mail)
	dropEmpty(&a.Webhook)
	dropEmpty(&a.Syslog)
	dropEmpty(&a.Heartbeat)
	if a.AfterMinutes < 0 || a.AfterMinutes > 24*60 {
		return nil, fmt.Errorf("alerts.after_minutes is %d, and must be 1 to 1440", a.AfterMinutes)
	}
	if err := cmp.Or(checkCA("alerts.ca", &a.CA), a.Mail.check(), a.Webhook.check(), a.Syslog.check(), a.Heartbeat.check()); err != nil {
		return nil, err
	}
	if b, _ := json.Marshal(a); len(b) > maxAlerts { // it has only strings and numbers
		return nil, fmt.Errorf("alerts: the settings have %d bytes in all, and may have %d", len(b), maxAlerts)
	}
	return a, nil
}

func (m *AlertMail) check() error {
	if m == nil {
		return nil
	}
	m.Server, m.User = strings.TrimSpace(m.Server), strings.TrimSpace(m.User)
	m.Security = strings.ToLower(strings.TrimSpace(m.Security))
	_, port, _ := net.SplitHostPort(m.Server)
	switch {
	case m.Server == "" || strings.TrimSpace(m.From) == "" || len(m.To) == 0:
		return errors.New("alerts.mail needs server, from and to: set them together, or remove alerts.mail as a whole")
	case mailPorts[m.Security] == "":
		return fmt.Errorf("alerts.mail.security %.40q is none of starttls, tls and none", m.Security)
	case port == "465" && m.Security == "":
		return errors.New("alerts.mail.server: port 465 expects TLS from the start: set alerts.mail.security to tls")
	case len(m.To) > maxRecipients:
		return fmt.Errorf("alerts.mail.to has %d recipients, and may have %d", len(m.To), maxRecipients)
	case (m.User == "") != (m.Password == ""):
		return errors.New("alerts.mail.user and alerts.mail.password go together: give both, or neither")
	case m.User != "" && m.Security == "none":
		return errors.New("alerts.mail.password isn't sent without TLS: set alerts.mail.security to starttls or tls, or remove user and password")
	}
	err := cmp.Or(checkServer("alerts.mail.server", m.Server), checkMailbox("alerts.mail.from", &m.From),
		checkText("alerts.mail.user", m.User), checkText("alerts.mail.password", m.Password))
	for i := range m.To {
		err = cmp.Or(err, checkMailbox("alerts.mail.to", &m.To[i]))
	}
	return err
}

func checkServer(field, server string) error {
	if strings.ContainsAny(server, "/@") { // not quoted: a URL may hold a password
		return fmt.Errorf("%s takes a name or an IP address with an optional port, not a URL or a mail address", field)
	}
	host, port, _ := net.SplitHostPort(serverAddress(server, "1"))
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 || !isServer(host) {
		return fmt.Errorf("%s %.60q is neither a name nor an IP address, with an optional port", field, server)
	}
	return nil
}

func checkMailbox(field string, s *string) error {
	*s = strings.TrimSpace(*s)
	if _, err := mail.ParseAddress(*s); err != nil {
		return fmt.Errorf("%s: %.60q isn't one mail address, such as it@example.org", field, *s)
	}
	return checkText(field, *s)
}

func (w *AlertWebhook) check() error {
	if w == nil {
		return nil
	}
	return checkURL("alerts.webhook.url", &w.URL)
}

func (h *AlertHeartbeat) check() error {
	switch {
	case h == nil:
		return nil
	case h.IntervalS != 0 && (h.IntervalS < 10 || h.IntervalS > 86400):
		return fmt.Errorf("alerts.heartbeat.interval_s is %d, and must be 10 to 86400", h.IntervalS)
	case h.URL == "":
		return errors.New("alerts.heartbeat needs a url: set it, or remove alerts.heartbeat as a whole")
	}
	return checkURL("alerts.heartbeat.url", &h.URL)
}

func checkURL(field string, s *string) error {
	*s = strings.TrimSpace(*s)
	u, err := url.Parse(*s)
	switch {
	case len(*s) > maxURL:
		return fmt.Errorf("%s is longer than %d bytes", field, maxURL)
	case err != nil || strings.Contains(*s, " ") || !slices.Contains([]string{"http", "https"}, u.Scheme) || u.Hostname() == "":
		return fmt.Errorf("%s must be a URL without blanks that begins with https:// or http://", field)
	}
	return nil
}

func (s *AlertSyslog) check() error {
	if s == nil {
		return nil
	}
	s.Server, s.Transport = strings.TrimSpace(s.Server), strings.ToLower(strings.TrimSpace(s.Transport))
	switch {
	case s.Server == "":
		return errors.New("alerts.syslog needs a server: set it, or remove alerts.syslog as a whole")
	case syslogPorts[s.Transport] == "":
		return fmt.Errorf("alerts.syslog.transport %.40q is none of udp, tcp and tls", s.Transport)
	}
	return checkServer("alerts.syslog.server", s.Server)
}

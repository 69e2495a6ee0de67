package alert

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
)

const (
	// maxAlike is how many VMs with the same problem a message describes. It only names the others.
	maxAlike = 3
	// maxSubject is in bytes.
	maxSubject = 160
)

const (
	KindAlert    = "alert" // at least one of its alerts is active
	KindResolved = "resolved"
	KindTest     = "test"
)

// Message reports all changes that are due. Its only control characters are Body's line ends.
type Message struct {
	Kind string `json:"kind"`
	// Severity is that of the worst active alert, or api.StateOK.
	Severity string      `json:"severity"`
	Host     string      `json:"host"` // the sender
	At       time.Time   `json:"at"`
	Subject  string      `json:"subject"`
	Body     string      `json:"body"`
	Alerts   []api.Alert `json:"alerts"`

	// The remaining fields are for services that track incidents. Active lists all active alerts.
	Active []api.Alert `json:"-"`
	// Missed lists the keys of the Alerts that were resolved before the channel had sent them.
	Missed []string `json:"-"`
	// Unasked marks a test that no user has asked for. It should wake nobody.
	Unasked bool `json:"-"`
}

// Test is the message of duet alert test.
func Test(h api.Host, now time.Time) Message {
	return Message{
		Kind: KindTest, Severity: api.StateOK, Host: h.Name, At: now.UTC(), Alerts: []api.Alert{},
		Subject: subject(h, "TEST", "A test message from host "+h.Name),
		Body:    api.OneLine("Host "+h.Name+" can send alerts this way. There is nothing to do.") + "\n",
	}
}

func subject(h api.Host, label, text string) string {
	hosts := []string{h.Name, h.Peer}
	slices.Sort(hosts) // the same from both, so that mail filters can rely on it
	return cut(api.OneLine(fmt.Sprintf("[Duet %s] %s: %s", strings.TrimPrefix(strings.Join(hosts, "+"), "+"), label, text)), maxSubject)
}

func label(a api.Alert) string {
	if a.Until != nil {
		return "RESOLVED"
	}
	return strings.ToUpper(api.OneLine(a.Severity))
}

// worstFirst sorts by severity, and then causes before effects: hosts, the volume, other
// components, VMs. A channel's fault comes after the alerts that it failed to deliver.
func worstFirst(a, b api.Alert) int {
	rank := func(a api.Alert) (n int) {
		for _, later := range []bool{
			a.Until != nil, a.Severity != api.StateFailed, a.Reason == api.ReasonAlertsUndelivered, a.VM != "",
			!strings.HasPrefix(a.Key, api.ComponentHost+"/"), !strings.HasPrefix(a.Key, api.ComponentVolume+"/"),
		} {
			n *= 2
			if later {
				n++
			}
		}
		return n
	}
	return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.Key, b.Key))
}

func compose(s api.Status, now time.Time, alerts []api.Alert, flapping time.Duration) Message {
	slices.SortFunc(alerts, worstFirst)
	first := alerts[0]
	m := Message{Kind: KindAlert, Severity: first.Severity, Host: s.Host.Name, At: now.UTC(), Alerts: alerts}
	if first.Until != nil {
		m.Kind, m.Severity = KindResolved, api.StateOK
	}
	headline, _, _ := strings.Cut(first.Text, ". ")
	if first.Reason == pair.ReasonVolumeLost && first.Until == nil && s.Grade == api.Broken {
		headline = s.Sentence // this names the effect on the VMs, while the alert lists addresses
	} else if len(alerts) > 1 {
		headline = fmt.Sprintf("%s (and %d more)", cut(headline, maxSubject/2), len(alerts)-1)
	}
	m.Subject = subject(s.Host, label(first), headline)

	var body strings.Builder
	line := func(format string, args ...any) { body.WriteString(api.OneLine(fmt.Sprintf(format, args...)) + "\n") }
	for len(alerts) > 0 {
		alike := 1
		for a := alerts[0]; a.VM != "" && alike < len(alerts) && alerts[alike].Reason == a.Reason && label(alerts[alike]) == label(a); {
			alike++
		}
		describe(line, alerts[:alike])
		alerts = alerts[alike:]
	}
	if flapping > 0 {
		line("This has happened before. It is reported as resolved only after %s without it.", span(flapping))
	}
	line("Status now: %s", s.Text(m.At))
	line("Sent by host %s at %s.", m.Host, moment(m.At))
	m.Body = body.String()
	return m
}

// describe writes a paragraph about one alert, or about several VMs with the same problem.
func describe(line func(format string, args ...any), alike []api.Alert) {
	var fixes, others []string
	for i, a := range alike {
		switch {
		case i >= maxAlike:
			others = append(others, a.VM)
		case a.Until != nil:
			line("RESOLVED: %s. (%s to %s)", a.Text, moment(a.Since), moment(*a.Until))
		default:
			line("%s: %s. (since %s)", label(a), a.Text, moment(a.Since))
		}
		if i < maxAlike {
			for _, text := range api.ConsoleLines(a.Console) {
				line("> %s", text)
			}
		}
		// A restart may be over before it is reported, and the guest still needs a look.
		applies := a.Until == nil || a.Reason == api.AlertVMRestarted || a.Reason == api.AlertVMCrashed
		if applies && i < maxAlike && a.Fix != "" && !slices.Contains(fixes, a.Fix) {
			fixes = append(fixes, a.Fix)
		}
	}
	for names := range slices.Chunk(others, 16) {
		line("Also: %s.", list(names, len(names)))
	}
	for _, fix := range fixes {
		line("What to do: %s", fix)
	}
	line("")
}

func moment(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05 UTC") }

func span(d time.Duration) string {
	switch {
	case d > time.Hour:
		return fmt.Sprintf("%.0f hours", d.Hours())
	case d > time.Minute:
		return fmt.Sprintf("%.0f minutes", d.Minutes())
	}
	return fmt.Sprintf("%.0f seconds", d.Seconds())
}

func list(names []string, most int) string {
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return strings.Join(names, ", ")
}

func cut(s string, limit int) string {
	if len(s) <= limit {
		return s
	}
	return strings.ToValidUTF8(s[:limit-3], "") + "..."
}

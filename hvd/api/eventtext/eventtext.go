// Package eventtext makes an event's texts from its reason code and its named values.
//
// # Place
//
// Whoever emits an event calls Render, which makes its line, Event.What. The daemon calls Explain
// for the events that its API lists, and the manual's page about events is made from All. It
// imports
// hvd/api, and ftlink/pair, which makes the lines of its own events. It is pure.
//
// # Templates
//
// A word in braces is one of the event's values: "disk {disk} was deleted". Each event also has
// {vm}, {why} if it has a cause, and in sentences for people {here} (the host that reports it) and
// {there} (its partner). A part in square brackets is left out if a value in it is empty.
//
// # Events of older releases
//
// They have no values, and those of the first release no codes. lines.go finds both in their lines.
// No other event is parsed.
package eventtext

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
)

// Sentence has the templates of one kind of event.
type Sentence struct {
	Reason     api.Reason // the event's
	Cause      api.Reason // the event's CauseReason; empty: any, or none
	Importance string     // api.Important...
	Text       string     // what happened
	Meaning    string     // what follows from it, or empty
	Cure       string     // what to do, or empty
	// Line is Event.What, which scripts match: don't reword it. Empty: the next sentence that fits
	// has it, or ftlink/pair.
	Line string
}

// All returns every sentence, in the order in which they are tried.
func All() []Sentence {
	return slices.Concat(power, verdicts, protection, takeover, upkeep, crashes, running, refusals, hosts, disks, mirror)
}

// sentences is All, made once.
var sentences = All()

func (s Sentence) fits(e api.Event) bool {
	return s.Reason == e.Reason && (s.Cause == "" || s.Cause == e.CauseReason)
}

// Render returns a new event with its What, made from its codes and values. If the emitter left a
// value out, the line shows its name in braces; in a test, that is a panic.
func Render(e api.Event) api.Event {
	e.Values = e.Values.With() // even none mark it as new
	words := e.Values.With("vm", e.VM)
	if why := causes[e.CauseReason].line; why != "" {
		words = words.With("why", why)
	}
	template := string(e.Reason)
	i := slices.IndexFunc(sentences, func(s Sentence) bool { return s.fits(e) && s.Line != "" })
	if i >= 0 {
		template = sentences[i].Line
	}
	if all, complete := words.Fill(template); (i < 0 || !complete) && testing.Testing() {
		panic(fmt.Sprintf("event %s has no line in eventtext, or lacks a value: %q", e.Reason, all))
	}
	e.What, _ = put(template, words)
	return e
}

// Because returns an event of the protocol with a cause that only its host knows: one of
// trueCauses.
func Because(e pair.Event, cause api.Reason) pair.Event {
	e.CauseReason, e.Cause = cause, trueCauses[cause]
	return e.Render()
}

// Explain returns the event with Text, Importance, Meaning and Cure, and with its Reason if it has
// none and is known. partner is the name of the host's partner, or empty.
func Explain(e api.Event, partner string) api.Event {
	e, values := read(e)
	e.Importance, e.Text, e.Meaning, e.Cure = api.ImportantDetail, line(e), "", ""
	i := slices.IndexFunc(sentences, func(s Sentence) bool { return s.fits(e) })
	if i < 0 {
		return e
	}
	s, words := sentences[i], wording(e, partner, values)
	e.Importance = s.Importance
	e.Text, e.Meaning, e.Cure = cmp.Or(fill(s.Text, words), e.Text), fill(s.Meaning, words), fill(s.Cure, words)
	return e
}

// line is the text of an event that no sentence fits.
func line(e api.Event) string {
	if e.VM != "" {
		return strings.TrimSuffix(e.VM+": "+e.What, ".") + "."
	}
	return capital(strings.TrimSuffix(e.What, ".")) + "."
}

// nobody stands for a VM without a name.
const nobody = "a VM"

// wording is what the words in braces stand for in a sentence for people.
func wording(e api.Event, partner string, values api.Values) api.Values {
	here, there := "this host", "the other host"
	if e.Host != "" {
		here = "host " + e.Host
	}
	if partner != "" {
		there = "host " + partner
	}
	words := values.With("vm", cmp.Or(e.VM, nobody), "here", here, "there", there)
	if why, _ := tenses(e.CauseReason, cmp.Or(values.Get("why"), e.Cause), words); why != "" {
		words = words.With("why", why)
	}
	if n, ok := words.Lookup("bytes"); ok {
		words = words.With("bytes", size(n))
	}
	return words
}

// tenses returns a cause in people's words, while it lasts and when it is over. text is used for
// one that has no such words.
func tenses(cause api.Reason, text string, words api.Values) (now, then string) {
	c := causes[cause]
	if c.now == "" {
		text = cmp.Or(text, c.line)
		return text, text
	}
	now, _ = words.Fill(c.now)
	then, _ = words.Fill(cmp.Or(c.then, c.now))
	return now, then
}

// fill makes a sentence, or "" if a value is missing. It begins with a capital, unless it begins
// with a VM's name.
func fill(template string, words api.Values) string {
	text, complete := put(template, words)
	switch {
	case !complete:
		return ""
	case strings.HasPrefix(template, "{vm}") && words.Get("vm") != nobody:
		return text
	}
	return capital(text)
}

// put is Values.Fill for a template that may have a part in square brackets.
func put(template string, words api.Values) (text string, complete bool) {
	before, rest, ok := strings.Cut(template, "[")
	if !ok {
		return words.Fill(template)
	}
	optional, after, _ := strings.Cut(rest, "]")
	for _, part := range strings.Split(optional, "{")[1:] {
		if name, _, _ := strings.Cut(part, "}"); words.Get(name) == "" {
			optional = ""
		}
	}
	return words.Fill(before + optional + after)
}

func capital(s string) string {
	r, n := utf8.DecodeRuneInString(s)
	if n == 0 || r == utf8.RuneError {
		return s
	}
	return string(unicode.ToUpper(r)) + s[n:]
}

// size is a number of bytes with a unit that people know.
func size(n string) string {
	v, err := strconv.ParseUint(n, 10, 64)
	if err != nil {
		return n + " bytes"
	}
	units := []string{"bytes", "KiB", "MiB", "GiB", "TiB"}
	f, u := float64(v), 0
	for f >= 1024 && u < len(units)-1 {
		f, u = f/1024, u+1
	}
	if f >= 10 || u == 0 || f == float64(int(f)) {
		return fmt.Sprintf("%.0f %s", f, units[u])
	}
	return fmt.Sprintf("%.1f %s", f, units[u])
}

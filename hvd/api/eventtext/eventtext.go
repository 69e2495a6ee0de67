// Package eventtext says in people's words what an event means, how much it matters, and what to do.
//
// # Place
//
// hvd/daemon adds the words to the events that its API lists, and a test of the manual compares its page about events with All. It imports hvd/api, and
// ftlink/pair for the reasons of events. It is pure.
//
// # How an event is found
//
// By its reason, and by that of its cause where a sentence has one. Events that hosts of earlier releases recorded or send have no reason: their lines,
// which lines.go lists, give it.
//
// In Text, Meaning and Cure a word in braces stands for a part of the event's line, as lines.go has it: "disk {disk} was deleted". Three more are known
// for each event: {vm}, {here} (the host that tells it) and {there} (its partner). {why} is the cause, put into people's words by reasons.go, and {bytes}
// has a unit. A sentence that has a word which the line doesn't tell isn't used.
package eventtext

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/duet-ft/duet/hvd/api"
)

// Sentence is what one kind of event says to people.
type Sentence struct {
	Reason     api.Reason // the event's
	Cause      api.Reason // the event's CauseReason; empty: any, or none
	Importance string     // api.Important...
	Text       string     // what happened
	Meaning    string     // what follows from it, or empty
	Cure       string     // what to do, or empty
}

// All returns every sentence, in the order in which they are tried.
func All() []Sentence {
	var all []Sentence
	for _, part := range [][]Sentence{power, protection, takeover, upkeep, running, refusals, hosts, disks} {
		all = append(all, part...)
	}
	return all
}

// sentences is All, made once.
var sentences = All()

// Explain returns the event with Text, Importance, Meaning and Cure, and with its Reason if it has none and is known. partner is the name of the
// host's partner, or empty.
func Explain(e api.Event, partner string) api.Event {
	e, parts := read(e)
	words := wording(e, partner, parts)
	for _, s := range sentences {
		if s.Reason != e.Reason || s.Cause != "" && s.Cause != e.CauseReason || !told(s.Text, words) {
			continue
		}
		e.Importance = s.Importance
		e.Text, e.Meaning, e.Cure = fill(s.Text, words), fill(s.Meaning, words), fill(s.Cure, words)
		return e
	}
	e.Importance, e.Text, e.Meaning, e.Cure = api.ImportantDetail, line(e), "", ""
	return e
}

// told says that each word in braces of a text stands for something.
func told(text string, words map[string]string) bool {
	for more := true; more; {
		if _, text, more = strings.Cut(text, "{"); more {
			var name string
			name, text, _ = strings.Cut(text, "}")
			if _, ok := words[name]; !ok {
				return false
			}
		}
	}
	return true
}

// line is an event that no sentence fits.
func line(e api.Event) string {
	if e.VM != "" {
		return strings.TrimSuffix(e.VM+": "+e.What, ".") + "."
	}
	return capital(strings.TrimSuffix(e.What, ".")) + "."
}

// nobody stands for a VM without a name.
const nobody = "a virtual machine"

// wording is what the words in braces stand for.
func wording(e api.Event, partner string, parts []string) map[string]string {
	words := map[string]string{"vm": e.VM, "here": "this host", "there": "the other host"}
	if e.VM == "" {
		words["vm"] = nobody
	}
	if e.Host != "" {
		words["here"] = "host " + e.Host
	}
	if partner != "" {
		words["there"] = "host " + partner
	}
	for i := 0; i < len(parts); i += 2 {
		words[parts[i]] = parts[i+1]
	}
	if why := cmp.Or(words["why"], e.Cause); why != "" || e.CauseReason != "" {
		words["why"], _ = tenses(e.CauseReason, why, words)
	}
	if n, ok := words["bytes"]; ok {
		words["bytes"] = size(n)
	}
	return words
}

// match compares a line with a pattern, and returns the words in braces, each followed by what it stands for.
func match(pattern, line string) (parts []string, ok bool) {
	for {
		fixed, rest, more := strings.Cut(pattern, "{")
		if !strings.HasPrefix(line, fixed) {
			return nil, false
		}
		line = line[len(fixed):]
		if !more {
			return parts, line == ""
		}
		name, after, _ := strings.Cut(rest, "}")
		until, _, _ := strings.Cut(after, "{")
		end := len(line)
		switch {
		case after == until && until != "": // the pattern's end is the line's
			end = len(line) - len(until)
			if !strings.HasSuffix(line, until) {
				return nil, false
			}
		case until != "":
			if end = strings.Index(line, until); end < 0 {
				return nil, false
			}
		}
		if end < 0 {
			return nil, false
		}
		parts = append(parts, name, line[:end])
		pattern, line = after, line[end:]
	}
}

// fill makes a sentence: it begins with a capital, but for a VM's name.
func fill(text string, words map[string]string) string {
	if strings.HasPrefix(text, "{vm}") && words["vm"] != nobody {
		return put(text, words)
	}
	return capital(put(text, words))
}

// put puts words into a text, each once: what a user has typed is never read as a pattern.
func put(text string, words map[string]string) string {
	var b strings.Builder
	for more := true; more; {
		var fixed, name string
		fixed, text, more = strings.Cut(text, "{")
		b.WriteString(fixed)
		name, text, _ = strings.Cut(text, "}")
		b.WriteString(words[name])
	}
	return b.String()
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

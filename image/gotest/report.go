package main

import (
	_ "embed"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/duet-ft/duet/image/tier"
)

// event is a line of go test -json (go doc test2json), as far as it is of use here.
type event struct {
	Action  string // run, output, build-output, pass, skip, fail ...
	Package string
	Test    string // "" where a line belongs to the package
	Output  string
	Elapsed float64 // seconds, where a test ends
}

// slow is from how many seconds on a test that passed is shown, so that one sees where the time goes.
const slow = 10

// keptVerbose is how much is kept of what a test has said and has been shown, in bytes.
const keptVerbose = 16 << 10

type test struct{ pkg, name string }

// report turns go test's events into what is shown.
type report struct {
	tally
	said      map[test]string   // output of tests that haven't ended
	order     []test            // the same tests, as they started
	slow      map[string]string // by package: the lines of its slow tests, until it is known to have run
	permitted []*regexp.Regexp  // skips
	verbose   bool              // all that tests say is shown as it comes
}

//go:embed skips.txt
var permittedSkips string

// newReport takes the skips that are no failure, in the format of skips.txt.
func newReport(skips string) *report {
	r := &report{said: map[test]string{}, slow: map[string]string{}}
	for line := range strings.Lines(skips) {
		if line = strings.TrimSpace(line); line != "" && line[0] != '#' {
			r.permitted = append(r.permitted, regexp.MustCompile(line))
		}
	}
	return r
}

func (r *report) permits(skip string) bool {
	return slices.ContainsFunc(r.permitted, func(re *regexp.Regexp) bool { return re.MatchString(skip) })
}

// line takes a line that go test -json printed and returns what is to be shown now, "" for nothing. A line that is no
// event is shown as it is.
func (r *report) line(b []byte) string {
	var e event
	if err := json.Unmarshal(b, &e); err != nil {
		return string(b) + "\n"
	}
	t := test{e.Package, e.Test}
	switch {
	case e.Action == "build-output":
		return e.Output
	case e.Test == "":
		return r.ofPackage(e)
	case e.Action == "run":
		r.order = append(r.order, t)
	case e.Action == "output" && r.verbose:
		r.said[t] = r.said[t][max(0, len(r.said[t])-keptVerbose):] + e.Output
		return e.Output
	case e.Action == "output":
		r.said[t] += e.Output
	case e.Action == "pass":
		delete(r.said, t)
		if r.Passed++; e.Elapsed >= slow {
			r.slow[e.Package] += fmt.Sprintf("pass\t%s %s\t%.0fs\n", e.Package, e.Test, e.Elapsed)
		}
	case e.Action == "skip":
		line := fmt.Sprintf("%s %s: %s", e.Package, e.Test, reason(r.said[t]))
		switch {
		case strings.Contains(line, ": "+tier.Elsewhere):
		case r.permits(line):
			r.Skipped++
		default:
			r.Failed = append(r.Failed, line+" (a skip that image/gotest/skips.txt doesn't permit)")
		}
		delete(r.said, t)
	case e.Action == "fail":
		text := r.said[t]
		delete(r.said, t)
		r.Failed = append(r.Failed, fmt.Sprintf("%s %s: %s", e.Package, e.Test, messages(text)))
		if !r.verbose {
			return text
		}
	}
	return ""
}

// ofPackage handles an event without a test. When a package fails while tests of it are under way (a panic, a time
// limit), what they said is the reason.
func (r *report) ofPackage(e event) string {
	switch e.Action {
	case "output":
		if e.Output == "PASS\n" || strings.HasSuffix(e.Output, "[no test files]\n") {
			return ""
		}
		if !strings.HasPrefix(e.Output, "ok  \t") && !strings.HasPrefix(e.Output, "FAIL\t") {
			return e.Output
		}
		if r.Packages++; !strings.Contains(e.Output, "\t(cached)") {
			return r.slow[e.Package] + e.Output
		}
		r.Cached++
	case "fail":
		if !slices.ContainsFunc(r.Failed, func(line string) bool { return strings.HasPrefix(line, e.Package+" ") }) {
			r.Failed = append(r.Failed, e.Package+" didn't build, or ended before its tests did")
		}
		text := ""
		for _, t := range r.order {
			if t.pkg == e.Package && !r.verbose {
				text += r.said[t]
				delete(r.said, t)
			}
		}
		return text
	}
	return ""
}

// underWay lists the tests that haven't ended, each with the last thing that it said; "" if there are none.
func (r *report) underWay() string {
	text := ""
	for _, t := range r.order {
		if said, ok := r.said[t]; ok {
			text += fmt.Sprintf("  %s %s: %s\n", t.pkg, t.name, reason(said))
		}
	}
	if text == "" {
		return ""
	}
	return "under way:\n" + text
}

// source is what testing puts before a line that a test logs: the file and the line in it.
var source = regexp.MustCompile(`^[^ :]+\.go:\d+: `)

// reason is the last thing that a skipped test said.
func reason(said string) string {
	last := "it said nothing"
	for line := range strings.Lines(said) {
		line = strings.TrimSpace(line)
		if line != "" && !strings.HasPrefix(line, "=== ") && !strings.HasPrefix(line, "--- ") {
			last = source.ReplaceAllString(line, "")
		}
	}
	return last
}

// messages returns the first lines of the first and the last message that a failed test logged. The
// events of Go 1.26 don't distinguish an error from a log line, and a test goes on after t.Error.
// The heading of a host's log, which ends in a colon, doesn't replace the message that names the
// cause.
func messages(said string) string {
	var all []string
	for line := range strings.Lines(said) {
		if line = strings.TrimSpace(line); source.MatchString(line) && (all == nil || !strings.HasSuffix(line, ":")) {
			all = append(all, line)
		}
	}
	switch len(all) {
	case 0:
		return "it logged nothing"
	case 1:
		return all[0]
	}
	return fmt.Sprintf("%s (the last of %d messages; the first: %s)", all[len(all)-1], len(all), all[0])
}

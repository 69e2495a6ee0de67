package rules

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/duet-ft/duet/image/inputs"
	"github.com/duet-ft/duet/image/internal/released"
	"github.com/duet-ft/duet/image/tier"
)

// maxPageBytes keeps a page to one topic. Split a longer page; don't squeeze its sentences.
const maxPageBytes = 16_000

// docs returns the project's Markdown files by their paths, those not yet committed included.
func docs(t *testing.T) map[string]string {
	t.Helper()
	files, err := inputs.Tree(root)
	if err != nil {
		t.Fatal(err)
	}
	texts := map[string]string{}
	for _, path := range files {
		if !strings.HasSuffix(path, ".md") {
			continue
		}
		text, err := os.ReadFile(filepath.Join(root, path))
		if err != nil {
			t.Fatal(err)
		}
		texts[path] = string(text)
	}
	if texts["appliance/manual/README.md"] == "" {
		t.Fatalf("the manual is not among the %d files found", len(texts))
	}
	return texts
}

// generated matches the parts of a page that a test writes.
var generated = regexp.MustCompile(`(?s)<!--[^>]* -update -->.*?(<!-- end|$)`)

func TestPageSizes(t *testing.T) {
	tier.In(t, "check")
	for path, text := range docs(t) {
		if n := len(generated.ReplaceAllString(text, "")); n > maxPageBytes {
			t.Errorf("%s has %d hand-written bytes, at most %d: split it", path, n, maxPageBytes)
		}
	}
}

func TestReleasesAreNamedByVersion(t *testing.T) {
	tier.In(t, "check")
	for path, text := range docs(t) {
		for _, r := range released.All {
			if strings.Contains(text, r.Commit[:7]) && path != "appliance/manual/releases.md" {
				t.Errorf("%s has %s: write %s", path, r.Commit, r.Version)
			}
		}
	}
}

func TestManualNeedsNoGo(t *testing.T) {
	tier.In(t, "check")
	command := regexp.MustCompile("\\bgo (run|build|install|test|doc) .*|(`|    )make .*")
	for path, text := range docs(t) {
		found := command.FindString(generated.ReplaceAllString(text, ""))
		if found != "" && strings.HasPrefix(path, "appliance/manual/") {
			t.Errorf("%s needs Go or a checkout: %s", path, found)
		}
	}
}

// jargon maps words that only this project uses, as patterns, to the field's terms. Ordinary uses
// such as "takes effect", "copy the file" or "the page cache" must not match.
var jargon = map[string]string{
	`seeding|(?:being|is|was|re)[ -]?seeded`: "state transfer",
	`effects|(?:each|an|every) effect`:       "output",
	`rims?`:                                  "I/O backend",
	`wardens?`:                               "broker",
	`doors?`:                                 "reverse proxy",
	`deput(?:y|ies)`:                         "delegated credential",
	`shut(?:s|ting)? (?:\w+ ){0,3}out`:       "fence",
	`counter (?:on the volume|moves|stands)`: "disk heartbeat",
	`heirs?`:                                 "standby host",
	`(?:both|two) copies|copy on (?:the|host|a|b)`: "replica, secondary",
	`pulses?`:          "heartbeat sender",
	`tapes?`:           "recording",
	`harvest(?:s|ed)?`: "dirty log sync",
	`(?:the|host's) page(?: cache| tables?)?`: "web UI",
	`cure[sd]?|mend(?:s|ed)?`:                 "fix",
	`floors?`:                                 "layer",
	`arrows`:                                  "imports",
	`tenfold`:                                 "scaling test",
	`go(?:es)? on`:                            "continue, take over",
	`anew`:                                    "again",
	`(?:stands?|stood) still`:                 "pause",
	`needs? a look`:                           "need attention",
}

var (
	// notProse matches code blocks and spans, comments, link targets and names of source files.
	notProse = regexp.MustCompile("(?ms)^```.*?^```|^    [^\n]*|`[^`\n]*`|<!--.*?-->|" +
		`\]\([^)\s]*\)|[\w/]+\.go\b`)
	ordinary = regexp.MustCompile(`(?i)page (cache|tables?)$`)
)

// jargonIn returns the jargon in the prose of a Markdown text, each with the term to use.
func jargonIn(text string) (found []string) {
	prose := strings.Join(strings.Fields(notProse.ReplaceAllString(text, "|")), " ")
	for pattern, term := range jargon {
		for _, word := range regexp.MustCompile(`(?i)\b(?:`+pattern+`)\b`).FindAllString(prose, -1) {
			if !ordinary.MatchString(word) {
				found = append(found, word+" -> "+term)
			}
		}
	}
	slices.Sort(found)
	return slices.Compact(found)
}

// TestDocsUseTheFieldsTerms keeps the docs searchable for people who know VMware or Proxmox.
func TestDocsUseTheFieldsTerms(t *testing.T) {
	tier.In(t, "check")
	for path, text := range docs(t) {
		if found := jargonIn(text); found != nil {
			t.Errorf("%s: %s", path, strings.Join(found, "; "))
		}
	}
}

func TestJargonIn(t *testing.T) {
	for text, want := range map[string]string{
		"The page has a cure.":                         "The page -> web UI; cure -> fix",
		"It shuts the first\nhost out.":                "shuts the first host out -> fence",
		"[the warden](x.md) and `x`":                   "warden -> broker",
		"Use `--mend`, see [heir.go](pair/heir.go).":   "",
		"    warden  the broker\n```\nseeding\n```\n":  "",
		"A secure primary trims the page cache.":       "",
		"It takes effect when you copy the file once.": "",
	} {
		if got := strings.Join(jargonIn(text), "; "); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

package rules

import (
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/duet-ft/duet/image/internal/released"
	"github.com/duet-ft/duet/image/tier"
)

// manual returns the manual's pages by their file names.
func manual(t *testing.T) map[string]string {
	t.Helper()
	pages := map[string]string{}
	for path, text := range docs(t) {
		name, ok := strings.CutPrefix(path, "appliance/manual/")
		if ok {
			pages[name] = text
		}
	}
	return pages
}

var (
	heading      = regexp.MustCompile(`(?m)^##+ (.*)$`)
	namedAnchor  = regexp.MustCompile(`<a name="([^"]+)">`)
	punctuation  = regexp.MustCompile(`[^\p{L}\p{N} _-]`)
	failureTable = regexp.MustCompile(`(?im)^\| (failure|fault)s? \|.*\n\| -`)
)

// headings returns the anchors that GitHub gives to a page's headings below its title.
func headings(text string) (anchors []string) {
	for _, m := range heading.FindAllStringSubmatch(text, -1) {
		words := punctuation.ReplaceAllString(strings.ToLower(m[1]), "")
		anchors = append(anchors, strings.ReplaceAll(words, " ", "-"))
	}
	return anchors
}

func TestOneTableOfFailures(t *testing.T) {
	tier.In(t, "check")
	pages := manual(t)
	pages["the project's README.md"] = docs(t)["README.md"]
	var found []string
	for name, text := range pages {
		for range failureTable.FindAllString(text, -1) {
			found = append(found, name)
		}
	}
	if !slices.Equal(found, []string{"failures.md"}) {
		t.Errorf("tables of failures are in %q: add rows to that in failures.md, and link to it", found)
	}
}

// TestHeadingsAreUnique finds a procedure that is described twice, and two that share a name.
func TestHeadingsAreUnique(t *testing.T) {
	tier.In(t, "check")
	// These head a page's own part of a wide topic.
	general := []string{"limits", "vms", "backups"}
	pages, first := manual(t), map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(pages)) {
		for _, anchor := range headings(pages[name]) {
			if other := first[anchor]; other != "" && !slices.Contains(general, anchor) {
				t.Errorf("%s and %s both have the heading %s", other, name, anchor)
			}
			first[anchor] = name
		}
	}
}

// TestOldReleasesHaveTheirOwnPages keeps the other pages about today's product.
func TestOldReleasesHaveTheirOwnPages(t *testing.T) {
	tier.In(t, "check")
	own := []string{"README.md", "releases.md", "updates.md", "older-releases.md", "first-release.md"}
	for name, text := range manual(t) {
		for _, r := range released.All {
			if strings.Contains(text, r.Version) && !slices.Contains(own, name) {
				t.Errorf("%s names release %s: move that to older-releases.md", name, r.Version)
			}
		}
	}
}

// TestReleasedLinksWork protects the links that released hosts print, and those in users' notes.
func TestReleasedLinksWork(t *testing.T) {
	tier.In(t, "check")
	list, err := os.ReadFile("testdata/anchors.txt")
	if err != nil {
		t.Fatal(err)
	}
	pages := manual(t)
	for line := range strings.Lines(string(list)) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		words := strings.Fields(line)
		text, ok := pages[words[0]]
		if !ok {
			t.Errorf("the released page %s is gone", words[0])
			continue
		}
		anchors := headings(text)
		for _, m := range namedAnchor.FindAllStringSubmatch(text, -1) {
			anchors = append(anchors, m[1])
		}
		for _, anchor := range words[1:] {
			if !slices.Contains(anchors, anchor) {
				t.Errorf(`%s has lost a released heading: add <a name=%q></a>`, words[0], anchor)
			}
		}
	}
}

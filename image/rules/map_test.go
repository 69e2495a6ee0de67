package rules

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/duet-ft/duet/image/tier"
)

// place is where a package stands on the map of hvd.
type place struct {
	layer string
	level int // 0 is the top
	pure  bool
}

var (
	layerLine   = regexp.MustCompile(`^    ([a-z]+) {2,}\S`)
	packageLine = regexp.MustCompile(`^      ([a-z0-9/]+(?:, [a-z0-9/]+)*) {2,}\S`)
)

// readMap reads the map of hvd in its README: layers from the top, each with its packages, by
// their paths below hvd.
func readMap(t *testing.T, text string) map[string]place {
	t.Helper()
	_, text, _ = strings.Cut(text, "The packages form seven layers.")
	text, _, _ = strings.Cut(text, "\n## ")
	places, layer, level := map[string]place{}, "", -1
	for line := range strings.Lines(text) {
		if m := layerLine.FindStringSubmatch(line); m != nil {
			layer, level = m[1], level+1
			continue
		}
		m := packageLine.FindStringSubmatch(line)
		if m == nil {
			if strings.HasPrefix(line, "    ") {
				t.Errorf("the map of hvd/README.md has a line that is neither a layer nor a package with its job: %q", line)
			}
			continue
		}
		for name := range strings.SplitSeq(m[1], ", ") {
			path := "hvd/" + name
			if name == "hvd" {
				path = name
			}
			if old, ok := places[path]; ok {
				t.Errorf("%s is on the map of hvd/README.md twice, on the layers %s and %s", path, old.layer, layer)
			}
			places[path] = place{layer, level, strings.HasSuffix(line, "  pure\n")}
		}
	}
	if level != 6 {
		t.Errorf("the map of hvd/README.md has %d layers, want 7", level+1)
	}
	return places
}

// TestMap compares the map of hvd in its README with the packages that there are, and with their imports.
func TestMap(t *testing.T) {
	tier.In(t, "check")
	text, err := os.ReadFile(root + "/hvd/README.md")
	if err != nil {
		t.Fatal(err)
	}
	places, all := readMap(t, string(text)), arrows(t)
	for from, imports := range all {
		if from != "hvd" && !strings.HasPrefix(from, "hvd/") {
			continue
		}
		here, ok := places[from]
		if !ok {
			t.Errorf("the map in hvd/README.md lacks %s: add a line with its job to its layer", from)
			continue
		}
		for _, to := range imports {
			if there, ok := places[to]; ok && there.level < here.level {
				t.Errorf("%s on the layer %s imports %s, which the map in hvd/README.md has above it, on the layer %s", from, here.layer, to, there.layer)
			}
		}
	}
	for path := range places {
		if _, ok := all[path]; !ok {
			t.Errorf("the map in hvd/README.md has %s, which is no package", path)
		}
	}
}

var impure = regexp.MustCompile(`(?m)^\t"(os|os/.*|net|net/http|syscall|golang\.org/x/sys/.*)"$|\btime\.(Now|Since|Until|Sleep|After|AfterFunc|Tick|NewTimer|NewTicker)\(|^\t+go [a-z].*\)$|^\t+go func`)

// TestPure wants the packages that the map of hvd calls pure to be so.
func TestPure(t *testing.T) {
	tier.In(t, "check")
	text, err := os.ReadFile(root + "/hvd/README.md")
	if err != nil {
		t.Fatal(err)
	}
	places := readMap(t, string(text))
	sources(t, func(path string, content []byte) {
		dir := strings.TrimPrefix(filepath.ToSlash(filepath.Dir(path)), root+"/")
		if !places[dir].pure || strings.HasSuffix(path, "_test.go") {
			return
		}
		if found := impure.Find(content); found != nil {
			t.Errorf("%s has %q, and the map in hvd/README.md calls its package pure", path, found)
		}
	})
}

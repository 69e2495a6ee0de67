package released

import (
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/duet-ft/duet/appliance/release"
	"github.com/duet-ft/duet/image/tier"
)

// A host's schedule skips a bundle whose number isn't above its own.
func TestNumberIsAboveAllReleases(t *testing.T) {
	tier.In(t, "check")
	for _, r := range All {
		text, err := exec.CommandContext(t.Context(), "git", "show", r.Commit+":appliance/release/release.go").CombinedOutput()
		m := regexp.MustCompile(`\tNumber = (\d+)\n`).FindSubmatch(text)
		if err != nil || m == nil {
			t.Fatalf("the number of %s: %v\n%s%s", r.Commit, err, text, needsHistory)
		}
		if n, _ := strconv.Atoi(string(m[1])); release.Number <= n {
			t.Errorf("raise release.Number: it is %d, and %s has %d", release.Number, r.Commit, n)
		}
		if release.Version == r.Version {
			t.Errorf("raise api.Release: %s is %s, too", r.Commit, r.Version)
		}
	}
}

func TestExtractSaysHowToGetHistory(t *testing.T) {
	tier.In(t, "check")
	_, err := Extract(t.Context(), t.TempDir(), Last(), t.TempDir())
	if err == nil || !strings.Contains(err.Error(), "git fetch --unshallow") {
		t.Errorf("outside a clone: %v", err)
	}
}

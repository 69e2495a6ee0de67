package released

import (
	"os/exec"
	"regexp"
	"strconv"
	"testing"

	"github.com/duet-ft/duet/appliance/release"
)

// A host's schedule skips a bundle whose number isn't above its own.
func TestNumberIsAboveAllReleases(t *testing.T) {
	for _, r := range All {
		text, err := exec.CommandContext(t.Context(), "git", "show", r.Commit+":appliance/release/release.go").CombinedOutput()
		m := regexp.MustCompile(`\tNumber = (\d+)\n`).FindSubmatch(text)
		if err != nil || m == nil {
			t.Fatalf("the number of %s, which needs a clone with its history: %v\n%s", r.Commit, err, text)
		}
		if n, _ := strconv.Atoi(string(m[1])); release.Number <= n {
			t.Errorf("raise release.Number: it is %d, and %s has %d", release.Number, r.Commit, n)
		}
		if release.Version == r.Version {
			t.Errorf("raise api.Release: %s is %s, too", r.Commit, r.Version)
		}
	}
}

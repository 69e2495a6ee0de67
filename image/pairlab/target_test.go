package pairlab

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/duet-ft/duet/image/tier"
)

// TestUnknownTarget asks make and the package for a target that there isn't: each answers in one line that names all that there are.
func TestUnknownTarget(t *testing.T) {
	tier.In(t, "check")
	refusals := map[string]string{"CheckTarget": fmt.Sprint(CheckTarget("floppy"))}
	for _, goal := range []string{"demo", "matrix", "soak-pair", "native-matrix", "soak-owners"} {
		cmd := exec.Command("make", "-C", "../..", "--no-print-directory", "--dry-run", goal, "TARGET=floppy")
		cmd.Env = append(os.Environ(), "MAKEFLAGS=", "MFLAGS=") // this test may run under make
		out, err := cmd.CombinedOutput()
		if err == nil {
			t.Errorf("make %s took it", goal)
		}
		refusals["make "+goal] = strings.TrimSpace(string(out))
	}
	for who, said := range refusals {
		if strings.Contains(said, "\n") || !strings.Contains(said, "floppy") {
			t.Errorf("%s: %q", who, said)
		}
		for _, kind := range Targets {
			if !strings.Contains(said, kind) {
				t.Errorf("%s doesn't name %s: %q", who, kind, said)
			}
		}
	}
	for _, kind := range append(Targets, "") {
		if err := CheckTarget(kind); err != nil {
			t.Error(err)
		}
	}
}

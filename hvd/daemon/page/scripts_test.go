package page_test

import (
	"context"
	"os/exec"
	"testing"
	"time"

	"github.com/duet-ft/duet/image/tier"
)

// TestScripts has ESLint and TypeScript check the page's scripts, in the versions that package-lock.json names.
// make check installs them.
func TestScripts(t *testing.T) {
	tier.In(t, "check")
	for _, tool := range [][]string{{"eslint", "."}, {"tsc"}} {
		if out, err := run(t, "node_modules/.bin/"+tool[0], tool[1:]...); err != nil {
			t.Errorf("%s: %v\n%s", tool[0], err, out)
		}
	}
}

func run(t *testing.T, name string, args ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	return exec.CommandContext(ctx, name, args...).CombinedOutput()
}

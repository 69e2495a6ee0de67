package page_test

import (
	"context"
	"os"
	"os/exec"
	"regexp"
	"testing"
	"time"
)

// unreachable is what npm says where there is no way to its registry.
var unreachable = regexp.MustCompile(`ENOTFOUND|EAI_AGAIN|ECONNREFUSED|ENETUNREACH|ETIMEDOUT|ERR_SOCKET_TIMEOUT`)

// TestScripts has ESLint and TypeScript check the page's scripts, in the versions that package-lock.json names.
func TestScripts(t *testing.T) {
	install(t)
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

// install fills node_modules, unless it is up to date.
func install(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("skipped with -short: installs tools with npm")
	}
	if _, err := exec.LookPath("npm"); err != nil {
		t.Skip("npm is missing: install the packages nodejs and npm")
	}
	if !installed() {
		out, err := run(t, "npm", "ci", "--no-audit", "--no-fund")
		if err != nil && unreachable.Match(out) {
			t.Skipf("npm can't reach its registry:\n%s", out)
		}
		if err != nil {
			t.Fatalf("npm ci: %v\n%s", err, out)
		}
	}
}

// installed says that node_modules has what package-lock.json names, since it was written later.
func installed() bool {
	lock, err := os.Stat("package-lock.json")
	if err != nil {
		return false
	}
	there, err := os.Stat("node_modules/.package-lock.json")
	return err == nil && there.ModTime().After(lock.ModTime())
}

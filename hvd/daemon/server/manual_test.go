package server

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/ops"
)

// TestCurl runs the manual's example of a request by curl, and one with another key's fingerprint, which must not get through.
func TestCurl(t *testing.T) {
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip(err)
	}
	manual, err := os.ReadFile("../../../appliance/manual/api.md")
	if err != nil {
		t.Fatal(err)
	}
	var script strings.Builder
	for line := range strings.Lines(string(manual)) {
		if strings.HasPrefix(line, "    pin=") || strings.HasPrefix(line, "    curl ") {
			script.WriteString(strings.TrimSpace(line) + "\n")
		}
	}
	addr, key := serve(t, &fake{}, "secret")
	ask := func(fingerprint string) (string, error) {
		c := exec.CommandContext(t.Context(), "sh", "-c", strings.ReplaceAll(script.String(), "$DUET_HOST:7443", addr))
		c.Env = append(os.Environ(), "DUET_TOKEN=secret", "DUET_FINGERPRINT="+fingerprint)
		out, err := c.CombinedOutput()
		return string(out), err
	}
	right := api.Fingerprint(public(key))
	if out, err := ask(right); err != nil || !strings.Contains(out, "All is well") {
		t.Errorf("%s\nanswers %q, %v", script.String(), out, err)
	}
	if out, err := ask(strings.Repeat("0", len(right))); err == nil {
		t.Errorf("with another key's fingerprint it answers %q", out)
	}
}

// generated compares a file with what it should have, or writes that with -update.
func generated(t *testing.T, path, want string) {
	t.Helper()
	if *updateOpenAPI {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if is, _ := os.ReadFile(path); string(is) != want {
		t.Errorf("%s is out of date: go test ./hvd/daemon/server -run Generated -update", path)
	}
}

func TestGeneratedRouteTables(t *testing.T) {
	const path = moduleRoot + "/appliance/manual/api.md"
	manual, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	rows := map[string]string{}
	for _, op := range ops.All {
		rows[op.Section] += fmt.Sprintf("| `%s` | %s | %s |\n", op.Route, op.Role, op.Text)
	}
	for section, text := range rows {
		begin := "<!-- " + section + ": go test ./hvd/daemon/server -run Generated -update -->\n"
		table := regexp.MustCompile(`(?s)` + begin + `.*?<!-- end -->`)
		if !table.Match(manual) {
			t.Fatalf("api.md lacks %s", begin)
		}
		manual = table.ReplaceAllLiteral(manual, []byte(begin+"\n| route | role | |\n| --- | --- | --- |\n"+text+"\n<!-- end -->"))
	}
	generated(t, path, string(manual))
}

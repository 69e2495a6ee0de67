package disk

import (
	"bytes"
	"crypto/ed25519"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/duet-ft/duet/image/tier"
)

// TestPackerCompilesNothing has what the packer compiles compiled before, into an empty cache, and then does what
// monogok does for each program (internal/build/build.go): go must only link.
func TestPackerCompilesNothing(t *testing.T) {
	tier.In(t, "slow")
	if testing.Short() {
		t.Skip("skipped with -short: compiles a part of the standard library")
	}
	root := t.TempDir()
	for name, content := range map[string]string{
		"go.mod":       "module example.com/m\n\ngo 1.26\n",
		"init/main.go": "package main\n\nimport \"os/user\"\n\nfunc main() { _, _ = user.Current() }\n",
		"prog/main.go": "package main\n\nimport \"example.com/m/part\"\n\nfunc main() { part.F() }\n",
		"part/part.go": "package part\n\nfunc F() { println() }\n",
	} {
		path := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("GOCACHE", t.TempDir())
	b := &Builder{Root: root, RootKey: LabKey().Public().(ed25519.PublicKey)}
	cfg := &config{Packages: []string{"example.com/m/prog"}, Environment: []string{"GOOS=linux", "GOARCH=amd64"}}
	cfg.InternalCompatibilityFlags.InitPkg = "example.com/m/init"
	env, err := b.packerEnv(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	if err := b.compile(t.Context(), cfg, env); err != nil {
		t.Fatal(err)
	}
	for _, program := range cfg.programs() {
		var compiled bytes.Buffer
		_, err := b.packerGo(t.Context(), append(env, "GOOS=linux", "GOARCH=amd64", "GOBIN="), io.MultiWriter(&compiled, t.Output()),
			"build", "-o", filepath.Join(t.TempDir(), "program"), "-tags=gokrazy,netgo,osusergo", "-v", program)
		if err != nil || compiled.Len() > 0 {
			t.Errorf("%s: %v; compiled again: %s", program, err, &compiled)
		}
	}
}

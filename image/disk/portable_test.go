package disk

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// TestPortableToolchain: the go line is only the oldest Go that importers may use.
func TestPortableToolchain(t *testing.T) {
	for text, want := range map[string]string{
		"module m\ngo 1.26.8\ntoolchain go1.27.5\n": "GOTOOLCHAIN=go1.27.5",
		"module m\ngo 1.26.8\n":                     "GOTOOLCHAIN=go1.26.8",
	} {
		root := t.TempDir()
		if err := os.WriteFile(filepath.Join(root, "go.mod"), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if env, err := PortableEnv(root); err != nil || !slices.Contains(env, want) {
			t.Errorf("%q gives %q, %v; want %s", text, env, err, want)
		}
	}
}

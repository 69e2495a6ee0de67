package main

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/duet-ft/duet/image/tier"
)

func TestFind(t *testing.T) {
	source := &fstest.MapFile{Data: []byte("func FuzzOne(f *testing.F) {}\nfunc TestIt(t *testing.T) {}\nfunc FuzzTwo(f *testing.F) {}\n")}
	module := fstest.MapFS{"a/b/x_test.go": source, "a/x.go": source, "a/testdata/x_test.go": source, ".cache/x_test.go": source}
	for only, want := range map[string]string{"": "[a/b.FuzzOne a/b.FuzzTwo]", `b\.FuzzT`: "[a/b.FuzzTwo]"} {
		if got, err := find(module, regexp.MustCompile(only)); err != nil || fmt.Sprint(got) != want {
			t.Errorf("%q: %v, %v", only, got, err)
		}
	}
}

// TestFault has a parser whose corpus passes, and that fails on any other input.
func TestFault(t *testing.T) {
	tier.In(t, "slow")
	dir := t.TempDir()
	err := os.CopyFS(dir, fstest.MapFS{
		"go.mod": {Data: []byte("module faulty\n")},
		"p/p_test.go": {Data: []byte(`package p
import "testing"; func FuzzIt(f *testing.F) {
	f.Add("a")
	f.Fuzz(func(t *testing.T, s string) { if s != "a" { t.Fatal("context deadline exceeded") } })
}`)},
	})
	if err != nil {
		t.Fatal(err)
	}
	if text, ok := (target{"p", "FuzzIt"}).run(dir, 5*time.Minute, 1); ok || !strings.Contains(text, "go test fuzz v1\nstring(") {
		t.Errorf("passed: %t, with\n%s", ok, text)
	}
}

func TestTimeIsUp(t *testing.T) {
	out := "fuzz: elapsed: 2s, execs: 310 (155/sec)\n--- FAIL: FuzzIt (2.08s)\n    context deadline exceeded\nFAIL\nexit status 1\n"
	if text, ok := outcome(out, errors.New("exit status 1")); !ok || text != "310 inputs" {
		t.Errorf("passed: %t, with %q", ok, text)
	}
}

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/duet-ft/duet/image/compile"
	"github.com/duet-ft/duet/image/disk"
	"github.com/duet-ft/duet/image/inputs"
	"github.com/duet-ft/duet/image/tier"
)

// TestWarmRun has a test that, as a native pair's, runs a program which it doesn't import.
func TestWarmRun(t *testing.T) {
	tier.In(t, "slow")
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	root, gotest := t.TempDir(), filepath.Join(t.TempDir(), "gotest")
	check(compile.File(t.Context(), gotest, "."))
	check(disk.CopySources(root, "../.."))
	check(os.CopyFS(filepath.Join(root, "sample"), os.DirFS("testdata/sample")))
	expect := func(want string, env ...string) {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), gotest, "-summary", gotest, "-name", "sample", "-tier", "slow", "-only", "^sample/", "-vet=off")
		cmd.Dir = root
		cmd.Env = slices.Concat(cmd.Environ(), []string{"CI="}, env)
		out, err := cmd.CombinedOutput()
		said := strings.Join(strings.Fields(string(out)), " ")
		if !strings.Contains(said, want) || strings.Count(said, " passed, ") != 1 ||
			(err == nil) != strings.HasSuffix(said, "1 passed, 0 failed, 0 skipped") {
			t.Fatalf("want %q and one summary: %v\n%s", want, err, out)
		}
	}
	const ran, cached = "sample 1 0 0 0 of 1", "sample 1 0 0 1 of 1"
	expect(ran)
	expect(cached)
	expect(ran, "CI=true")

	logs := t.TempDir()
	expect(ran, inputs.RecordIn+"="+logs)
	read, err := inputs.Recorded(t.Context(), root, logs, "./image/gotest")
	check(err)
	for path, want := range map[string]bool{
		"sample/program/main.go": true, "sample/sample_test.go": true, "image/compile/compile.go": true,
		"image/gotest/skips.txt": true, "go.mod": true, "hvd/main.go": false,
	} {
		if slices.Contains(read, path) != want {
			t.Errorf("%s as an input of the release check: want %t", path, want)
		}
	}

	fault := &fstest.MapFile{Data: []byte("package main\n\nfunc init() { panic(0) }\n")}
	check(os.CopyFS(root, fstest.MapFS{"sample/program/fault.go": fault}))
	expect("0 passed, 1 failed")
}

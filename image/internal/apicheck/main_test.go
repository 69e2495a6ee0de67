package main

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

func TestFindsBreaksOfPromisedPackagesOnly(t *testing.T) {
	dirs := [2]string{t.TempDir(), t.TempDir()}
	for i, dir := range dirs {
		files := fstest.MapFS{"go.mod": {Data: []byte("module example.com/m\ngo 1.26\n")}}
		for path, code := range map[string][2]string{
			"added":                     {"type T struct{}", "type T struct{ A int }; func F() {}"},
			"compared":                  {"type T struct{}", "type T struct{ f func() }"},
			"gone":                      {"func F() {}", ""},
			"hvd/machine":               {"const Version, Oldest = 1, 1", "const Version, Oldest = 2, 2"},
			"hvd/vmx":                   {"type I interface{}", "type I interface{ M() }"},
			"hvd/vm":                    {"func F() {}", "func G() {}"},
			"hvd/daemon/internal/fleet": {"func F() {}", ""},
			"hvd/internal/x":            {"func F() {}", ""},
		} {
			if code[i] != "" {
				files[path+"/p.go"] = &fstest.MapFile{Data: []byte("package p; " + code[i])}
			}
		}
		if err := os.CopyFS(dir, files); err != nil {
			t.Fatal(err)
		}
	}
	found, err := breaks(t.Context(), dirs[0], dirs[1])
	want := []string{"compared.T:", "gone:", "hvd/machine.Oldest:", "hvd/vmx.I.M:"}
	if err != nil || !slices.EqualFunc(found, want, strings.HasPrefix) {
		t.Errorf("found %q, want %q: %v", found, want, err)
	}
}

func TestCompilesForEachSystem(t *testing.T) {
	dir := t.TempDir()
	err := os.CopyFS(dir, fstest.MapFS{
		"go.mod":  {Data: []byte("module example.com/m\n")},
		"main.go": {Data: []byte("package main\nfunc main() { onlyUnix() }\n")},
		"unix.go": {Data: []byte("//go:build unix\n\npackage main\nfunc onlyUnix() {}\n")},
	})
	if err = errors.Join(err, compiles(t.Context(), dir, ".")); !strings.Contains(fmt.Sprint(err), "for windows") {
		t.Errorf("a function that Windows lacks: %v", err)
	}
}

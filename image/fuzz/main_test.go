package main

import (
	"fmt"
	"regexp"
	"testing"
	"testing/fstest"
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

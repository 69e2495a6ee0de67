package tier

import (
	"fmt"
	"os"
	"testing"
	"testing/fstest"
)

func TestFind(t *testing.T) {
	for body, want := range map[string]string{
		`tier.In(t, "host", "vmx") // why`:     "[{./p TestA [host vmx]}] true",
		`t.Parallel()`:                         "[] true",
		`tier.In(t, name)`:                     "[] false",
		"t.Parallel()\n\ttier.In(t, \"host\")": "[] false",
	} {
		root, file := t.TempDir(), &fstest.MapFile{Data: []byte("func TestA(t *testing.T) {\n\t" + body + "\n}\n")}
		err := os.CopyFS(root, fstest.MapFS{
			"p/a_test.go": file, "dist/a_test.go": file, ".cache/a_test.go": file, ".gitignore": {Data: []byte("/dist/\n")},
		})
		if err != nil {
			t.Fatal(err)
		}
		if all, err := Find(root); fmt.Sprint(all, err == nil) != want {
			t.Errorf("%s: %v, %v; want %s", body, all, err, want)
		}
	}
}

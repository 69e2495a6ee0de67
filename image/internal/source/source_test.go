package source

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/mod/zip"

	"github.com/duet-ft/duet/image/tier"
)

type tracked struct{ root, path string }

func (f tracked) Path() string                 { return f.path }
func (f tracked) Lstat() (os.FileInfo, error)  { return os.Lstat(filepath.Join(f.root, f.path)) }
func (f tracked) Open() (io.ReadCloser, error) { return os.Open(filepath.Join(f.root, f.path)) }

// TestModuleIsWhole fails for a file that "go install" wouldn't get: a symbolic link, one below a
// directory named vendor or in a nested module, or one with a name that Go refuses.
func TestModuleIsWhole(t *testing.T) {
	tier.In(t, "check")
	tree, err := Find(".")
	if err != nil {
		t.Fatal(err)
	}
	out, err := exec.CommandContext(t.Context(), "git", "-C", tree.Dir, "ls-files", "-z").Output()
	if err != nil {
		t.Fatal(err)
	}
	var files []zip.File
	for path := range strings.SplitSeq(strings.TrimRight(string(out), "\x00"), "\x00") {
		f := tracked{tree.Dir, path}
		if _, err := f.Lstat(); err == nil { // else it is deleted, and that isn't committed yet
			files = append(files, f)
		}
	}
	checked, err := zip.CheckFiles(files)
	if err != nil || !slices.Contains(checked.Valid, "image/kernel/vmlinuz") {
		t.Errorf("%d files: %v", len(checked.Valid), err)
	}
	for _, f := range checked.Omitted {
		t.Error(f)
	}
}

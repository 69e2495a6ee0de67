// Package source finds the sources that images and guests are built from: the checkout that a
// program runs in or, after "go install", the program's own version in Go's module cache.
//
// It imports nothing of ours.
package source

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"strings"

	"golang.org/x/mod/modfile"
	"golang.org/x/mod/module"
)

// Tree is a copy of the module.
type Tree struct {
	// Dir has go.mod and config.json.
	Dir string
	// Installed is the version of a tree in the module cache, which is read-only. It is empty for
	// a checkout.
	Installed string
}

// Find returns the checkout that dir lies in, else the sources of this program if it was installed.
func Find(dir string) (Tree, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return Tree{}, err
	}
	self, installed := self()
	for d := dir; ; d = filepath.Dir(d) {
		mod, noMod := os.ReadFile(filepath.Join(d, "go.mod"))
		_, noConfig := os.Stat(filepath.Join(d, "config.json"))
		// Other modules have a config.json, too.
		if noMod == nil && noConfig == nil && (!installed || modfile.ModulePath(mod) == self.Path) {
			return Tree{Dir: d}, nil
		}
		if d == filepath.Dir(d) {
			break
		}
	}
	if !installed {
		return Tree{}, fmt.Errorf("no config.json with a go.mod beside it in %s or above: "+
			"run this inside the project, or install it by go install PACKAGE@VERSION", dir)
	}
	if dir, err = download(self); err != nil {
		return Tree{}, fmt.Errorf("the sources of %s: %w", self, err)
	}
	return Tree{Dir: dir, Installed: self.Version}, nil
}

// Run is the command line that runs the program in a directory of the module, such as "image", for
// a user of this program.
func Run(pkg string) string {
	if m, installed := self(); installed {
		return fmt.Sprintf("go run %s/%s@%s", m.Path, pkg, m.Version)
	}
	return "go run ./" + pkg
}

// self is this program's module. Only a module that Go has downloaded has a checksum.
func self() (m module.Version, installed bool) {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return m, false
	}
	return module.Version{Path: info.Main.Path, Version: info.Main.Version}, info.Main.Sum != ""
}

// download returns a module's directory in the module cache, and fetches it if it is gone.
func download(m module.Version) (string, error) {
	cache, err := exec.Command("go", "env", "GOMODCACHE").Output()
	if err != nil {
		return "", fmt.Errorf("building needs Go: %w", err)
	}
	// "go mod download" would need the GOPROXY and GOPRIVATE of the installation again.
	path, badPath := module.EscapePath(m.Path)
	version, badVersion := module.EscapeVersion(m.Version)
	if err := cmp.Or(badPath, badVersion); err != nil {
		return "", err
	}
	dir := filepath.Join(strings.TrimSpace(string(cache)), path+"@"+version)
	if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
		return dir, nil
	}
	cmd := exec.Command("go", "mod", "download", "-json", m.String())
	cmd.Dir = "/" // outside of any module, whose go.sum it would change
	out, err := cmd.Output()
	var got struct{ Dir, Error string }
	if bad := json.Unmarshal(out, &got); got.Error != "" {
		return "", fmt.Errorf("go mod download: %s", strings.Join(strings.Fields(got.Error), " "))
	} else if err := cmp.Or(err, bad); err != nil {
		return "", fmt.Errorf("go mod download: %w", err)
	}
	return got.Dir, nil
}

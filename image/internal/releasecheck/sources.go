package main

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"

	"github.com/duet-ft/duet/image/inputs"
	"github.com/duet-ft/duet/image/needs"
)

// sources has each file's hash and each directory's entries, by their paths.
type sources map[string]string

func readSources(root string) (sources, error) {
	files, err := inputs.Tree(root)
	if err != nil {
		return nil, err
	}
	s := sources{}
	for _, path := range files {
		if path == passesFile { // it changes while steps run
			continue
		}
		content, err := os.ReadFile(filepath.Join(root, path))
		if err != nil {
			return nil, err
		}
		s[path] = fmt.Sprintf("%x", sha256.Sum256(content))
		// A new page changes no build, and what reads it also reads the page that links to it.
		for known := inputs.IsDoc(path); !known && path != "."; path = filepath.Dir(path) {
			known = s[filepath.Dir(path)] != ""
			s[filepath.Dir(path)] += path + "\n"
		}
	}
	return s, nil
}

// code are the inputs of a step that records none, such as the demo.
func (s sources) code() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(s)), inputs.IsDoc)
}

// key changes with a step's recipe and with each of its inputs.
func (s sources) key(recipe string, paths []string) string {
	h := sha256.New()
	fmt.Fprintln(h, recipe)
	for _, path := range paths {
		fmt.Fprintln(h, path, s[path])
	}
	return fmt.Sprintf("%x", h.Sum(nil))
}

// tools has the versions of Go, the emulator and the other programs that tests run.
func tools() string {
	args := []string{"-W"}
	for _, p := range needs.AllTestPackages {
		args = append(args, p.Name)
	}
	packages, _ := exec.Command("dpkg-query", args...).Output() // it lists those that dpkg knows
	qemu, _ := exec.Command("qemu-system-x86_64", "-version").Output()
	return runtime.Version() + string(packages) + string(qemu)
}

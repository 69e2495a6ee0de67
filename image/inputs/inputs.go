// Package inputs finds the files that a build reads, and shows them to Go's test cache.
//
// That cache, and the release check, repeat a test when a file changes that the test's own process
// has opened or looked at. They don't see what its child processes read. So a test that runs the go
// command calls Sources, or builds by image/compile, which does.
package inputs

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/duet-ft/duet/image/child"
)

// Sources lists the module's own files that go into packages, sorted. args are the packages with
// flags of "go list", such as -tags and -test. It runs in dir, with env added.
func Sources(ctx context.Context, dir string, env []string, args ...string) (files []string, _ error) {
	list := []string{"list", "-deps", "-json=Dir,Module,GoFiles,SFiles,HFiles,EmbedFiles"}
	cmd := child.Command(ctx, "go", append(list, args...)...)
	var out, messages bytes.Buffer
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, &out, &messages
	cmd.Env = append(cmd.Environ(), env...)
	if err := child.Run(ctx, cmd); err != nil {
		return nil, fmt.Errorf("go list %s: %w: %s", strings.Join(args, " "), err, bytes.TrimSpace(messages.Bytes()))
	}
	for dec := json.NewDecoder(&out); dec.More(); {
		var p struct {
			Dir    string
			Module struct {
				Main  bool
				GoMod string
			}
			GoFiles, SFiles, HFiles, EmbedFiles []string
		}
		if err := dec.Decode(&p); err != nil {
			return nil, fmt.Errorf("go list: %w", err)
		}
		for _, name := range slices.Concat(p.GoFiles, p.SFiles, p.HFiles, p.EmbedFiles) {
			if p.Module.Main && !filepath.IsAbs(name) { // a test's generated main is in Go's cache
				files = append(files, filepath.Join(p.Dir, name), p.Module.GoMod)
			}
		}
	}
	slices.Sort(files)
	files = slices.Compact(files)
	for _, file := range files {
		if Note(file); filepath.Base(file) != "go.mod" {
			Note(filepath.Dir(file)) // for files that are added
		}
	}
	return files, nil
}

// Note declares files that only a child process reads.
func Note(paths ...string) {
	for _, path := range paths {
		_, _ = os.Stat(path) // package os logs the call for the cache
	}
}

// Tree lists the project's files below root by their relative paths, without what .gitignore
// names. It needs no git, so it knows only patterns for a name, or for a path from the root.
func Tree(root string) (files []string, _ error) {
	text, _ := os.ReadFile(filepath.Join(root, ".gitignore")) // a copy may lack it
	ignored := append(strings.Fields(string(text)), ".git", ".cache")
	err := fs.WalkDir(os.DirFS(root), ".", func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		skip := slices.ContainsFunc(ignored, func(pattern string) bool {
			byName, _ := filepath.Match(pattern, d.Name())
			return byName || strings.TrimSuffix(pattern, "/") == "/"+path
		})
		if skip && d.IsDir() {
			return fs.SkipDir
		}
		if !skip && !d.IsDir() {
			files = append(files, path)
		}
		return nil
	})
	return files, err
}

// IsDoc reports whether a file is a page or a picture of the docs, which no build reads.
func IsDoc(path string) bool {
	return strings.HasSuffix(path, ".md") || strings.HasPrefix(path, "appliance/manual/images/")
}

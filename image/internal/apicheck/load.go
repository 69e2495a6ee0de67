package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/duet-ft/duet/image/internal/dist"
)

// listed is a package as go list prints it.
type listed struct {
	ImportPath, Name, Dir string
	GoFiles               []string
	ImportMap             map[string]string
	DepOnly               bool
	Module                struct{ Path string }

	all     map[string]*listed
	bodies  bool // of functions are checked, too
	checked *types.Package
}

// load returns the promised packages of the module in dir, by their paths within it. It checks
// declarations only, which takes seconds; go/packages would compile the whole release.
func load(ctx context.Context, dir string) (map[string]*types.Package, error) {
	named, err := list(ctx, dir, dist.Client{OS: "linux", Arch: "amd64"}, "./...")
	if err != nil {
		return nil, err
	}
	promised := map[string]*types.Package{}
	for _, p := range named {
		path := strings.TrimPrefix(p.ImportPath, p.Module.Path+"/")
		if p.Name != "main" && !exempt.MatchString(path) {
			if promised[path], err = p.check(); err != nil {
				return nil, err
			}
		}
	}
	return promised, nil
}

// compiles type-checks a program for each system that the CLI is released for, which is much faster
// than compiling all of its packages for each.
func compiles(ctx context.Context, dir, program string) error {
	for _, system := range dist.Clients {
		named, err := list(ctx, dir, system, program)
		if err == nil {
			for _, p := range named[0].all {
				p.bodies = p.Module.Path != "" // the standard library compiles everywhere
			}
			_, err = named[0].check()
		}
		if err != nil {
			return fmt.Errorf("%s for %s on %s: %w", program, system.OS, system.Arch, err)
		}
	}
	return nil
}

// list returns the packages that a pattern names, with their files for a system.
func list(ctx context.Context, dir string, system dist.Client, pattern string) (named []*listed, _ error) {
	cmd := exec.CommandContext(ctx, "go", "list", "-deps", "-json=ImportPath,Name,Dir,GoFiles,ImportMap,DepOnly,Module", pattern)
	cmd.Dir, cmd.Stderr = dir, os.Stderr
	cmd.Env = append(cmd.Environ(), "CGO_ENABLED=0", "GOOS="+system.OS, "GOARCH="+system.Arch)
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go list in %s: %w", dir, err)
	}
	all := map[string]*listed{}
	for dec := json.NewDecoder(bytes.NewReader(out)); dec.More(); {
		p := &listed{all: all}
		if err := dec.Decode(p); err != nil {
			return nil, err
		}
		if all[p.ImportPath] = p; !p.DepOnly {
			named = append(named, p)
		}
	}
	return named, nil
}

var positions = token.NewFileSet()

func (p *listed) check() (_ *types.Package, err error) {
	if p.checked != nil {
		return p.checked, nil
	}
	files := make([]*ast.File, len(p.GoFiles))
	for i, name := range p.GoFiles {
		if files[i], err = parser.ParseFile(positions, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution); err != nil {
			return nil, err
		}
	}
	p.checked, err = (&types.Config{Importer: p, IgnoreFuncBodies: !p.bodies}).Check(p.ImportPath, positions, files, nil)
	return p.checked, err
}

// Import implements types.Importer for the package's own imports.
func (p *listed) Import(path string) (*types.Package, error) {
	if path == "unsafe" {
		return types.Unsafe, nil
	}
	return p.all[cmp.Or(p.ImportMap[path], path)].check()
}

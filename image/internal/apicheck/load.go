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
)

// listed is a package as go list prints it.
type listed struct {
	ImportPath, Name, Dir string
	GoFiles               []string
	ImportMap             map[string]string
	DepOnly               bool
	Module                struct{ Path string }

	all     map[string]*listed
	checked *types.Package
}

// load returns the promised packages of the module in dir, by their paths within it. It checks
// declarations only, which takes seconds; go/packages would compile the whole release.
func load(ctx context.Context, dir string) (map[string]*types.Package, error) {
	cmd := exec.CommandContext(ctx, "go", "list", "-deps", "-json=ImportPath,Name,Dir,GoFiles,ImportMap,DepOnly,Module", "./...")
	cmd.Dir, cmd.Stderr = dir, os.Stderr
	cmd.Env = append(cmd.Environ(), "CGO_ENABLED=0", "GOOS=linux", "GOARCH=amd64")
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go list in %s: %w", dir, err)
	}
	all, promised := map[string]*listed{}, map[string]*types.Package{}
	for dec := json.NewDecoder(bytes.NewReader(out)); dec.More(); { // dependencies come first
		p := &listed{all: all}
		if err := dec.Decode(p); err != nil {
			return nil, err
		}
		all[p.ImportPath] = p
		path := strings.TrimPrefix(p.ImportPath, p.Module.Path+"/")
		if !p.DepOnly && p.Name != "main" && !exempt.MatchString(path) {
			if promised[path], err = p.check(); err != nil {
				return nil, err
			}
		}
	}
	return promised, nil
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
	p.checked, err = (&types.Config{Importer: p, IgnoreFuncBodies: true}).Check(p.ImportPath, positions, files, nil)
	return p.checked, err
}

// Import implements types.Importer for the package's own imports.
func (p *listed) Import(path string) (*types.Package, error) {
	if path == "unsafe" {
		return types.Unsafe, nil
	}
	return p.all[cmp.Or(p.ImportMap[path], path)].check()
}

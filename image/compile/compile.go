// Package compile builds Go programs for hosts and guests, which have no C library.
//
// image/guest, image/lio, image/nested, image/workload and tests use it. It imports
// image/{cache,child,inputs,internal/source}.
package compile

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/duet-ft/duet/image/cache"
	"github.com/duet-ft/duet/image/child"
	"github.com/duet-ft/duet/image/inputs"
	"github.com/duet-ft/duet/image/internal/source"
)

// Program compiles a package: the same bytes for the same source.
func Program(ctx context.Context, pkg string) ([]byte, error) {
	return Go(ctx, "build", "-trimpath", "-buildvcs=false", "-ldflags=-s -w -buildid=", pkg)
}

// File compiles a package to the program at path, for a test that runs it.
func File(ctx context.Context, path, pkg string) error { return FileWith(ctx, path, nil, pkg) }

// FileWith is File with further settings, and with flags before the package.
func FileWith(ctx context.Context, path string, env []string, args ...string) error {
	return build(ctx, path, "", env, "build", append([]string{"-buildvcs=false", "-ldflags=-w"}, args...))
}

// Go returns the program that a go command makes: "build" or "test", with these arguments.
func Go(ctx context.Context, command string, args ...string) ([]byte, error) {
	in := "" // in a checkout, packages may be named relative to the working directory
	if tree, err := source.Find("."); err != nil {
		return nil, err
	} else if tree.Installed != "" {
		in = tree.Dir
	}
	return With(ctx, in, nil, command, args...)
}

// With is Go in the directory in, with further settings such as GOOS.
func With(ctx context.Context, in string, env []string, command string, args ...string) ([]byte, error) {
	dir, done, err := cache.Scratch(os.TempDir(), "duet-go-", os.RemoveAll)
	if err != nil {
		return nil, err
	}
	defer done()
	program := filepath.Join(dir, "program")
	if err := build(ctx, program, in, env, command, args); err != nil {
		return nil, err
	}
	return os.ReadFile(program)
}

// build also makes the program's sources inputs of the test that calls it.
func build(ctx context.Context, program, in string, env []string, command string, args []string) error {
	env = append([]string{"CGO_ENABLED=0", "GOOS=linux", "GOARCH=amd64", "GOTMPDIR=" + filepath.Dir(program)}, env...)
	listed := slices.Clone(args)
	if at := slices.Index(listed, "-c"); at >= 0 {
		listed[at], args = "-test", append([]string{"-vet=off"}, args...) // make check vets
	}
	if _, err := inputs.Sources(ctx, in, env, listed...); err != nil {
		return err
	}
	cmd := child.Command(ctx, "go", slices.Concat([]string{command, "-o", program}, args)...)
	cmd.Dir, cmd.Env = in, append(os.Environ(), env...)
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	if err := child.Run(ctx, cmd); err != nil {
		return fmt.Errorf("go %s %s: %w\n%s", command, strings.Join(args, " "), err, bytes.TrimSpace(out.Bytes()))
	}
	return nil
}

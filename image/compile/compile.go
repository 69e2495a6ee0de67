// Package compile builds Go programs for hosts and guests, which have no C library.
//
// image/guest, image/lio, image/nested, image/workload and image/boottest use it. It imports
// image/{cache,child,internal/source}.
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
	"github.com/duet-ft/duet/image/internal/source"
)

// Program compiles a package: the same bytes for the same source.
func Program(ctx context.Context, pkg string) ([]byte, error) {
	return Go(ctx, "build", "-trimpath", "-buildvcs=false", "-ldflags=-s -w -buildid=", pkg)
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
	cmd := child.Command(ctx, "go", slices.Concat([]string{command, "-o", program}, args)...)
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOOS=linux", "GOARCH=amd64", "GOTMPDIR="+dir)
	cmd.Dir, cmd.Env = in, append(cmd.Env, env...)
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	if err := child.Run(ctx, cmd); err != nil {
		return nil, fmt.Errorf("go %s %s: %w\n%s", command, strings.Join(args, " "), err, bytes.TrimSpace(out.Bytes()))
	}
	return os.ReadFile(program)
}

// Command launch builds a program of this project and becomes it.
//
//	go build -o .cache/launch ./image/launch && .cache/launch PACKAGE [ARGUMENT...]
//
// It differs from "go run" in three points: it says how far the build is; Ctrl-C reaches the program alone, so that the
// exit code is the program's; and it compiles as the packer does (image/disk), which finds the parts that both have in
// Go's build cache.
//
// The Makefile uses it. It imports image/{cache,child,step}, and nothing large: nobody says how far its own build is.
package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/duet-ft/duet/image/cache"
	"github.com/duet-ft/duet/image/child"
	"github.com/duet-ft/duet/image/step"
)

// interrupted is the exit code after Ctrl-C, as shells have it.
const interrupted = 130

func main() {
	if len(os.Args) < 2 {
		fmt.Fprintln(os.Stderr, "usage: launch PACKAGE [ARGUMENT...]")
		os.Exit(2)
	}
	program, err := build(os.Args[1])
	if err == nil {
		err = syscall.Exec(program, append([]string{program}, os.Args[2:]...), os.Environ())
	}
	if errors.Is(err, context.Canceled) {
		os.Exit(interrupted)
	}
	fmt.Fprintln(os.Stderr, "launch:", err)
	os.Exit(1)
}

// build builds a package's program beside this one.
func build(pkg string) (program string, err error) {
	ctx, stop := child.UntilEnded()
	defer stop()
	self, err := os.Executable()
	if err != nil {
		return "", err
	}
	program = filepath.Join(filepath.Dir(self), path.Base(pkg))
	scratch, done, err := cache.Scratch(os.TempDir(), "duet-launch-", os.RemoveAll)
	if err != nil {
		return "", err
	}
	defer done()
	env := append(os.Environ(), "CGO_ENABLED=0", "GOTMPDIR="+scratch)
	run := func(log io.Writer, args ...string) ([]byte, error) {
		cmd := child.Command(ctx, "go", args...)
		var out bytes.Buffer
		cmd.Env, cmd.Stdout, cmd.Stderr = env, &out, log
		err := child.Run(ctx, cmd)
		return out.Bytes(), err
	}
	tell := step.Begin(func(line string) { fmt.Println(line) }, "building "+pkg)
	defer tell.End()
	flags, err := run(os.Stderr, "env", "GOFLAGS")
	if err != nil {
		return "", fmt.Errorf("go env: %w", err)
	}
	env = append(env, "GOFLAGS="+strings.TrimSpace(strings.TrimSpace(string(flags))+" -trimpath -buildvcs=false"))
	return program, compile(run, tell, program, pkg)
}

// compile builds the program and tells which part of its packages is compiled.
func compile(run func(log io.Writer, args ...string) ([]byte, error), tell *step.Step, program, pkg string) error {
	stale, err := run(os.Stderr, "list", "-deps", "-f", "{{if .Stale}}x{{end}}", pkg)
	if err != nil { // go has said why, and what it downloaded before
		return fmt.Errorf("go list: %w", err)
	}
	all, done := bytes.Count(stale, []byte("x")), 0
	var said strings.Builder
	_, err = run(writer(func(p []byte) {
		said.Write(p)
		done += bytes.Count(p, []byte("\n")) // with -v, go names each package as it compiles it
		tell.At("%d of %d packages", min(done, all), all)
	}), "build", "-v", "-ldflags=-w", "-o", program, pkg)
	if err != nil {
		return fmt.Errorf("go build: %w\n%s", err, complaints(said.String()))
	}
	return nil
}

// complaints is what go build said beside the names of packages.
func complaints(said string) string {
	from := strings.Index("\n"+said, "\n# ")
	return strings.TrimSpace(said[max(0, from):])
}

type writer func(p []byte)

// Write implements io.Writer.
func (w writer) Write(p []byte) (int, error) {
	w(p)
	return len(p), nil
}

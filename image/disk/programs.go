package disk

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/duet-ft/duet/image/child"
	"github.com/duet-ft/duet/image/step"
)

const (
	// rootKeyVariable is where the hosts' programs have the root key.
	rootKeyVariable = "github.com/duet-ft/duet/appliance/release.rootKey"
	// packer is monogok's program; go.mod has it as a tool.
	packer = packerModule + "/cmd/monogok"
	// logTail is how much of the packer's output an error shows, in lines.
	logTail = 15
)

// programs are the import paths of all that runs on a host.
func (c *config) programs() []string {
	return slices.Concat([]string{c.InternalCompatibilityFlags.InitPkg}, c.GokrazyPackages, c.Packages)
}

// compile compiles what the hosts' programs are made of into Go's build cache. The packer builds each program by a go
// command of its own, all at once: with an empty cache, each of them would compile the standard library.
func (b *Builder) compile(ctx context.Context, cfg *config, env []string) error {
	tell := step.Begin(b.Say, "host image: compiling the hosts' programs")
	defer tell.End()
	env = slices.Concat(env, cfg.Environment)
	list := []string{"list", "-deps", "-tags=" + buildTags}
	out, err := b.packerGo(ctx, env, io.Discard, slices.Concat(list, []string{"-f", "{{if .Stale}}x{{end}}"}, cfg.programs())...)
	if err != nil {
		return err
	}
	all := bytes.Count(out, []byte("x"))
	// With -v, go names each package as it compiles it; with -export, it compiles, and links nothing.
	compiled := &lineCounter{each: func(n int) { tell.At("%d of %d packages", min(n, all), all) }}
	_, err = b.packerGo(ctx, env, compiled, slices.Concat(list, []string{"-export", "-v", "-f", "{{/* nothing */}}"}, cfg.programs())...)
	return err
}

// packerGo runs a go command as the packer does, and returns what it prints; its messages go to log.
func (b *Builder) packerGo(ctx context.Context, env []string, log io.Writer, args ...string) ([]byte, error) {
	cmd := child.Command(ctx, "go", args...)
	cmd.Dir, cmd.Env = b.Root, env
	var out, messages bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, io.MultiWriter(log, &messages)
	if err := child.Run(ctx, cmd); err != nil {
		return nil, failure("go "+args[0], err, messages.String())
	}
	return out.Bytes(), nil
}

// lineCounter calls each with the number of lines that were written, for each of them.
type lineCounter struct {
	n    int
	each func(n int)
}

// Write implements io.Writer.
func (c *lineCounter) Write(p []byte) (int, error) {
	for range bytes.Count(p, []byte("\n")) {
		c.n++
		c.each(c.n)
	}
	return len(p), nil
}

// failure is the error of a program with the end of what it said.
func failure(what string, err error, said string) error {
	lines := strings.Split(strings.TrimSpace(said), "\n")
	return fmt.Errorf("%s: %w\n%s", what, err, strings.Join(lines[max(0, len(lines)-logTail):], "\n"))
}

// runMonogok writes the image to path. The packer links the programs in scratch.
func (b *Builder) runMonogok(ctx context.Context, path, scratch string, programs int, env []string) error {
	tell := step.Begin(b.Say, "host image: packing")
	defer tell.End()
	tell.Ask(func() string {
		linked, _ := filepath.Glob(filepath.Join(scratch, "monogok-bins*", "*")) // the pattern is a good one
		return fmt.Sprintf("%d of %d programs linked", len(linked), programs)
	})
	monogok, err := b.buildPacker(ctx, scratch, env)
	if err != nil {
		return err
	}
	file, err := os.Create(path)
	if err != nil {
		return err
	}
	defer file.Close()
	// These paths get into the image's list of packages (sbom.json), the second one by a hash: they are the same for all.
	cmd := child.Command(ctx, monogok, "overwrite",
		"--config", "/proc/self/cwd/config.json",
		"--full", "/proc/self/fd/3", "--target_storage_bytes", fmt.Sprint(DefaultSize))
	cmd.ExtraFiles = []*os.File{file}
	cmd.Dir, cmd.Env = b.Root, env
	var out strings.Builder
	cmd.Stdout, cmd.Stderr = &out, &out
	if b.Log != nil {
		cmd.Stdout, cmd.Stderr = b.Log, io.MultiWriter(b.Log, &out)
	}
	if err := child.Run(ctx, cmd); err != nil {
		return failure("monogok", err, out.String())
	}
	return file.Close()
}

// packerEnv keeps the user's own gokrazy settings away, but Go's where they are, and the paths of sources and what git
// says of them out of the programs. scratch is for temporary files, and for what the packer leaves behind.
func (b *Builder) packerEnv(ctx context.Context, scratch string) ([]string, error) {
	out, err := goCommand(ctx, b.Root, nil, "env", "-json", "GOENV", "GOFLAGS")
	if err != nil {
		return nil, err
	}
	var goenv struct{ GOENV, GOFLAGS string }
	if err := json.Unmarshal(out, &goenv); err != nil {
		return nil, fmt.Errorf("go env: %w", err)
	}
	env, flags := os.Environ(), goenv.GOFLAGS
	if b.Portable {
		fixed, err := PortableEnv(b.Root)
		if err != nil {
			return nil, err
		}
		env, flags = append(env, fixed...), ""
	}
	// DWARF is slow to compile and link, and no host has a debugger. Stack traces don't need it.
	link := "-w"
	if len(b.RootKey) > 0 {
		link += fmt.Sprintf(" -X=%s=%x", rootKeyVariable, []byte(b.RootKey))
	}
	flags += " -trimpath -buildvcs=false -gcflags=all=-dwarf=false '-ldflags=" + link + "'"
	return append(env, "XDG_CONFIG_HOME="+scratch, "TMPDIR="+scratch, "GOTMPDIR="+scratch,
		"GOENV="+goenv.GOENV, "GOFLAGS="+strings.TrimSpace(flags), "CGO_ENABLED=0"), nil
}

// goCommand runs the go command in dir and returns what it prints.
func goCommand(ctx context.Context, dir string, env []string, args ...string) ([]byte, error) {
	cmd := child.Command(ctx, "go", args...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), env...)
	var out, messages bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &messages
	err := child.Run(ctx, cmd)
	var exit *exec.ExitError
	if errors.As(err, &exit) {
		return nil, fmt.Errorf("go %s: %s", strings.Join(args, " "), strings.TrimSpace(messages.String()))
	}
	return out.Bytes(), err
}

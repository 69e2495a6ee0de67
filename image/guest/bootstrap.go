package guest

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/duet-ft/duet/image/child"
	"github.com/duet-ft/duet/image/needs"
	"github.com/duet-ft/duet/image/step"
)

// bootstrap installs the packages into a tar file.
func (b *builder) bootstrap(ctx context.Context, sources, base string) error {
	b.log("guest: installing Debian " + b.release() + " with its kernel and Redis by mmdebstrap")
	tar, scratch := filepath.Join(b.work, "base.tar"), filepath.Join(b.work, "scratch")
	if err := errors.Join(os.Mkdir(scratch, 0o755), b.mode.open(scratch)); err != nil {
		return err
	}
	cmd := append(b.mode.isolate(ctx), "mmdebstrap", "--verbose",
		"--mode="+b.mode.name, "--variant=minbase", "--include="+strings.Join(slices.Concat(packages, b.Packages), ","),
		"--dpkgopt=path-exclude=/usr/share/doc/*", "--dpkgopt=path-exclude=/usr/share/man/*",
		"--dpkgopt=path-exclude=/usr/share/locale/*", "--dpkgopt=path-exclude=/usr/share/info/*",
		"--essential-hook=copy-in "+filepath.Join(b.work, "recipe/early/etc")+" "+filepath.Join(b.work, "recipe/early/usr")+" /",
	)
	for _, o := range aptOptions(ctx) {
		cmd = append(cmd, "--aptopt="+o)
	}
	cmd = append(cmd, b.backportHooks()...)
	cmd = append(cmd, b.release(), tar)
	if sources = b.withBackports(b.withRelease(sources)); sources != "" {
		list := filepath.Join(b.work, "sources.list")
		if err := os.WriteFile(list, []byte(sources), 0o644); err != nil {
			return err
		}
		cmd = append(cmd, list)
	}
	tell := step.Begin(b.log, "guest")
	defer tell.End()
	var apt step.Apt
	tell.Ask(apt.String)
	if err := b.run(ctx, nil, &apt, append([]string{"env", "TMPDIR=" + scratch}, cmd...)...); err != nil {
		return err
	}
	return move(base, tar)
}

// finish turns the base and the recipe into the image.
func (b *builder) finish(ctx context.Context, base, agent, image string) error {
	tell := step.Begin(b.log, "guest: making its disk image")
	defer tell.End()
	img, unpack := filepath.Join(b.work, "img"), filepath.Join(b.work, "unpack")
	if err := os.WriteFile(img, nil, 0o644); err != nil {
		return err
	}
	if err := errors.Join(os.Mkdir(unpack, 0o755), os.Chmod(agent, 0o755), b.mode.open(unpack, img)); err != nil {
		return err
	}
	cmd := append(b.mode.helper(), filepath.Join(b.work, "recipe/finish.sh"),
		filepath.Join(unpack, "root"), filepath.Join(b.work, "recipe"), agent, img, fmt.Sprint(b.MiB))
	tar, err := os.Open(base)
	if err != nil {
		return err
	}
	defer tar.Close()
	if err := b.run(ctx, tar, io.Discard, cmd...); err != nil {
		return err
	}
	if err := b.pack(ctx, filepath.Join(unpack, "root"), img); err != nil {
		return err
	}
	if err := os.Chmod(img, 0o644); err != nil {
		return err
	}
	return move(image, img)
}

// pack has the variant's own script make the image, if there is one.
func (b *builder) pack(ctx context.Context, root, img string) error {
	if len(b.Pack) == 0 {
		return nil
	}
	dir := filepath.Join(b.work, "pack")
	if err := b.writePack(dir); err != nil {
		return err
	}
	if err := b.mode.open(dir); err != nil {
		return err
	}
	if err := b.run(ctx, nil, io.Discard, append(b.mode.helper(), "env", "-C", dir, "./pack.sh", root, img)...); err != nil {
		return fmt.Errorf("pack.sh of %s: %w", b.Name, err)
	}
	return nil
}

// run runs a command and writes what it prints to out. If it fails, its last lines are in the error.
func (b *builder) run(ctx context.Context, stdin *os.File, out io.Writer, command ...string) error {
	cmd := child.Command(ctx, command[0], command[1:]...)
	if stdin != nil {
		cmd.Stdin = stdin
	}
	cmd.Env = append(os.Environ(), "LC_ALL=C.UTF-8", "PATH="+needs.Path())
	var tail lastLines
	both := io.MultiWriter(&tail, out)
	cmd.Stdout, cmd.Stderr = both, both
	if err := child.Run(ctx, cmd); err != nil {
		if ctx.Err() != nil {
			return err
		}
		err = fmt.Errorf("%s: %w: %s", program(command), err, tail.String())
		if offline(tail.b) {
			err = fmt.Errorf("%w: no way to the distribution's packages: %w", ErrUnavailable, err)
		}
		return err
	}
	return nil
}

// program is the name of what a command line is about.
func program(command []string) string {
	if slices.Contains(command, "mmdebstrap") {
		return "mmdebstrap"
	}
	return filepath.Base(command[0])
}

// offline tells from apt's complaints whether it was the way to the packages that
// was missing. A package that there is no more, or a script that fails, is none.
func offline(output []byte) bool {
	for _, complaint := range []string{
		"Could not resolve", "Temporary failure resolving", "Could not connect", "Unable to connect", "Cannot initiate the connection",
		"Connection failed", "Connection timed out", "Connection refused", "Network is unreachable",
	} {
		if bytes.Contains(output, []byte(complaint)) {
			return true
		}
	}
	return false
}

// lastLines keeps the end of a command's output.
type lastLines struct{ b []byte }

// Write implements io.Writer.
func (l *lastLines) Write(p []byte) (int, error) {
	const limit = 2000
	l.b = append(l.b, p...)
	l.b = l.b[max(0, len(l.b)-limit):]
	return len(p), nil
}

// String returns the last three lines that say something, as one.
func (l *lastLines) String() string {
	var lines []string
	s := bufio.NewScanner(bytes.NewReader(l.b))
	for s.Scan() {
		if t := strings.TrimSpace(s.Text()); t != "" {
			lines = append(lines, t)
		}
	}
	return strings.Join(lines[max(0, len(lines)-3):], " | ")
}

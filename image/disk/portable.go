package disk

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/mod/modfile"
)

// packerModule is monogok's module.
const packerModule = "github.com/bradfitz/monogok"

// packerPatches make monogok do what it does on a machine without a time zone and CA certificates.
// It has no option for that. Each puts a statement at the start of a function.
var packerPatches = []struct{ file, function, statement string }{
	{"internal/packer/localtime.go", "hostLocaltime(tmpdir string) (string, error) {", `return "", nil`},
	{"internal/packer/cacerts.go", "findSystemCertsPEM() (string, error) {", "return xrf(), nil"},
}

// PortableEnv are the settings with which Go compiles the module in root to the same bytes on every
// machine: the toolchain that go.mod names, and none of the user's options.
func PortableEnv(root string) ([]string, error) {
	path := filepath.Join(root, "go.mod")
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	mod, err := modfile.Parse(path, text, nil) // ParseLax would skip the toolchain line
	if err != nil {
		return nil, err
	}
	if mod.Go == nil {
		return nil, fmt.Errorf("%s names no version of Go", path)
	}
	toolchain := "go" + mod.Go.Version // a toolchain line exists only while it differs
	if mod.Toolchain != nil {
		toolchain = mod.Toolchain.Name
	}
	return []string{
		"GOTOOLCHAIN=" + toolchain, "GOFLAGS=-trimpath -buildvcs=false -gcflags=all=-dwarf=false", "CGO_ENABLED=0",
		"GOAMD64=v1", "GOARM64=v8.0", "GOEXPERIMENT=", "GOFIPS140=off", "GOWORK=off",
	}, nil
}

// buildPacker compiles monogok into scratch.
func (b *Builder) buildPacker(ctx context.Context, scratch string, env []string) (string, error) {
	// "go tool monogok" would compile all that it is made of once more: it shares nothing with
	// "go build" (Go 1.26).
	program := filepath.Join(scratch, "monogok")
	args := []string{"build", "-o", program}
	if b.Portable {
		mod, err := b.patchPacker(ctx, scratch, env)
		if err != nil {
			return "", fmt.Errorf("patching the packer: %w", err)
		}
		args = append(args, "-modfile", mod)
	}
	_, err := b.packerGo(ctx, env, io.Discard, append(args, packer)...)
	return program, err
}

// patchPacker makes a patched copy of monogok, and returns a go.mod that uses it. Go permits no
// -overlay in the module cache.
func (b *Builder) patchPacker(ctx context.Context, scratch string, env []string) (string, error) {
	from, err := b.packerGo(ctx, env, io.Discard, "list", "-f", "{{.Module.Dir}}", packer)
	if err != nil {
		return "", err
	}
	dir := filepath.Join(scratch, "packer")
	if err := CopySources(dir, strings.TrimSpace(string(from))); err != nil {
		return "", err
	}
	for _, p := range packerPatches {
		text, err := os.ReadFile(filepath.Join(dir, p.file))
		if err != nil {
			return "", err
		}
		before, after, found := strings.Cut(string(text), p.function)
		if !found {
			return "", fmt.Errorf("%s lacks %q", p.file, p.function)
		}
		text = []byte(before + p.function + p.statement + after)
		if err := os.WriteFile(filepath.Join(dir, p.file), text, 0o644); err != nil {
			return "", err
		}
	}
	mod, noMod := os.ReadFile(filepath.Join(b.Root, "go.mod"))
	sum, noSum := os.ReadFile(filepath.Join(b.Root, "go.sum"))
	mod = fmt.Appendf(mod, "\nreplace %s => %q\n", packerModule, dir)
	return dir + ".mod", errors.Join(noMod, noSum,
		os.WriteFile(dir+".mod", mod, 0o644), os.WriteFile(dir+".sum", sum, 0o644))
}

package disk

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/duet-ft/duet/image/inputs"
)

const (
	// recipe changes whenever this package makes an image differently from the same inputs.
	recipe = "duet image 6"
	// buildTags are those that monogok builds with.
	buildTags = "gokrazy,netgo,osusergo"
)

// machineFiles are what the packer takes from the machine that it runs on, where they are: CA certificates, time zone.
var machineFiles = []string{"/etc/ssl/certs/ca-certificates.crt", "/etc/localtime"}

// hash digests everything that the image is made of: sources of this module by content, those of other modules by
// go.mod and go.sum, the kernel's files, the configuration, what the packer takes from this machine, and the compiler's
// version.
func (b *Builder) hash(ctx context.Context, cfg *config) (string, error) {
	h := sha256.New()
	version, err := goCommand(ctx, b.Root, nil, "env", "GOVERSION")
	if err != nil {
		return "", err
	}
	fmt.Fprintf(h, "%s\n%s%d\n%x\n%t\n", recipe, version, int64(DefaultSize), []byte(b.RootKey), b.Portable)
	files := []string{"config.json", "go.mod", "go.sum"}
	for i := range files {
		files[i] = filepath.Join(b.Root, files[i])
	}
	sources, err := inputs.Sources(ctx, b.Root, append([]string{"CGO_ENABLED=0"}, cfg.Environment...),
		append([]string{"-tags", buildTags}, cfg.programs()...)...)
	if err != nil {
		return "", err
	}
	files = append(files, sources...)
	kernel, err := b.kernelFiles(ctx, cfg)
	if err != nil {
		return "", err
	}
	files = append(files, kernel...)
	for _, f := range machineFiles {
		if _, err := os.Stat(f); err == nil && !b.Portable {
			files = append(files, f)
		}
	}
	for _, f := range files {
		if err := hashFile(h, b.Root, f); err != nil {
			return "", err
		}
	}
	return hex.EncodeToString(h.Sum(nil)[:12]), nil
}

func (b *Builder) kernelDir(ctx context.Context, cfg *config) (string, error) {
	out, err := goCommand(ctx, b.Root, cfg.Environment, "list", "-tags", "gokrazy", "-f", "{{.Dir}}", cfg.KernelPackage)
	return strings.TrimSpace(string(out)), err
}

// kernelFiles lists what monogok takes from the kernel package, sorted.
func (b *Builder) kernelFiles(ctx context.Context, cfg *config) ([]string, error) {
	dir, err := b.kernelDir(ctx, cfg)
	if err != nil {
		return nil, err
	}
	files := []string{filepath.Join(dir, "vmlinuz"), filepath.Join(dir, "cmdline.txt"), filepath.Join(dir, "config.txt")}
	for _, f := range files {
		if _, err := os.Stat(f); err != nil {
			return nil, fmt.Errorf("the kernel package %s is not complete: %w (\"make kernel\" builds it)", cfg.KernelPackage, err)
		}
	}
	firmware := filepath.Join(dir, "firmware.tar") // config.json has it unpacked into the image
	if _, err := os.Stat(firmware); err == nil {
		files = append(files, firmware)
	}
	err = filepath.WalkDir(filepath.Join(dir, "lib", "modules"), func(path string, d fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err == nil && d.Type().IsRegular() {
			files = append(files, path)
		}
		return err
	})
	return files, err
}

// hashFile leaves root out of the file's name, so that copies of the sources share an image.
func hashFile(h hash.Hash, root, path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	content := sha256.New()
	if _, err := io.Copy(content, f); err != nil {
		return err
	}
	fmt.Fprintf(h, "%s %x\n", strings.TrimPrefix(path, root), content.Sum(nil))
	return nil
}

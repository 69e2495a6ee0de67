package guest

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/duet-ft/duet/image/cache"
	"github.com/duet-ft/duet/image/step"
)

// Extract returns a directory in CacheDir with the files of the variant's packages and of all that they depend on. It is for a program that
// this computer's own release of Debian has too old, or would start as a service.
// Nothing is installed, and no script of a package runs.
// The error is [ErrUnavailable] without mmdebstrap, or without a way to the packages.
func (v Variant) Extract(ctx context.Context, log func(line string)) (string, error) {
	dir, err := CacheDir()
	if err == nil {
		err = os.MkdirAll(dir, 0o755)
	}
	if err != nil {
		return "", err
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%s%s %q", v.release(), v.Arch, v.Packages))
	tree, err := filepath.Abs(filepath.Join(dir, fmt.Sprintf("%s-files-%x", v.Name, sum[:8])))
	if err != nil {
		return "", err
	}
	unlock, err := cache.Lock(ctx, filepath.Join(dir, v.Name+".lock"), func() { log(v.Name + ": waiting for another download of it") })
	if err != nil {
		return "", err
	}
	defer unlock()
	if exists(tree) {
		return tree, nil
	}
	if _, err := exec.LookPath("mmdebstrap"); err != nil {
		return "", fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	work, done, err := cache.Scratch(filepath.Dir(tree), "duet-extract-", os.RemoveAll)
	if err != nil {
		return "", err
	}
	defer done()
	if err := (&builder{Variant: v, work: work, log: log}).extract(ctx, tree); err != nil {
		return "", err
	}
	return tree, cache.Prune(filepath.Join(filepath.Dir(tree), v.Name+"-files-*"), tree)
}

// extract downloads the packages, and makes tree of their files.
func (b *builder) extract(ctx context.Context, tree string) error {
	sources, err := aptSources("/")
	if err != nil {
		return err
	}
	list, files := filepath.Join(b.work, "sources.list"), filepath.Join(b.work, "files")
	sources = cmp.Or(b.withRelease(sources), fmt.Sprintf("deb %s %s main\n", mirror, b.release()))
	if err := os.WriteFile(list, []byte(sources), 0o644); err != nil {
		return err
	}
	// The check is against packages' scripts that would run as root outside a chroot, and this variant runs none.
	cmd := []string{"mmdebstrap", "--verbose", "--mode=chrootless", "--skip=check/chrootless", "--variant=extract", "--include=" + strings.Join(b.Packages, ",")}
	if b.Arch != "" {
		cmd = append(cmd, "--architectures="+b.Arch)
	}
	for _, o := range aptOptions(ctx) {
		cmd = append(cmd, "--aptopt="+o)
	}
	tell := step.Begin(b.log, "downloading Debian packages ("+b.Name+")")
	defer tell.End()
	var apt step.Apt
	tell.Ask(apt.String)
	cmd = slices.Concat([]string{"env", "TMPDIR=" + b.work}, cmd, []string{b.release(), files, list})
	if err := b.run(ctx, nil, &apt, cmd...); err != nil {
		return err
	}
	return os.Rename(files, tree)
}

package guest

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Variant is a guest that differs from Build's by what is said here.
type Variant struct {
	Name      string            // of its files in the cache: NAME-base-HASH.tar, NAME-HASH.img
	MiB       int               // size of the disk
	Packages  []string          // beside the guest's own
	Backports []string          // installed behind those from the distribution's backports; a kernel that was there stays
	Files     map[string][]byte // further files by their absolute path, all of them executable
	Base      string            // in place of Name in the name of the base, for variants with the same packages
	Suite     string            // the release of Debian, if not the guest's own
	Arch      string            // for Extract: Debian's architecture, if not this computer's

	// Pack makes another image than the plain ext4. Its files, by their relative path, are written to a directory in
	// which "pack.sh ROOT IMAGE" then runs with the rights of the guest's root. ROOT is the guest's finished tree, which
	// the script may change; it overwrites IMAGE. MiB has to hold that tree all the same.
	Pack map[string][]byte
}

// release is the variant's suite.
func (v Variant) release() string { return cmp.Or(v.Suite, suite) }

// baseName is what the names of the variant's bases begin with.
func (v Variant) baseName() string { return cmp.Or(v.Base, v.Name) + "-base-" }

// withRelease turns sources, lines of sources.list(5) for the guest's own suite, into those for the variant's.
func (v Variant) withRelease(sources string) string {
	return strings.ReplaceAll(sources, " "+suite, " "+v.release())
}

// mirror serves the distribution's backports where the machine's own apt names no mirror.
const mirror = "http://deb.debian.org/debian"

// withBackports adds the backports to sources, lines of sources.list(5), from the mirror that they name.
func (v Variant) withBackports(sources string) string {
	if len(v.Backports) == 0 {
		return sources
	}
	from := mirror
	for line := range strings.Lines(sources) {
		if f := strings.Fields(line); len(f) == 4 && f[2] == v.release() {
			from = f[1]
			break
		}
	}
	if sources == "" {
		sources = fmt.Sprintf("deb %s %s main\n", from, v.release())
	}
	return sources + fmt.Sprintf("deb %s %s-backports main\n", from, v.release())
}

// backportHooks are mmdebstrap's arguments that install the backports. The apt inside does it: with the one outside, dpkg
// would work on this machine's own root (mmdebstrap(1), hooks).
func (v Variant) backportHooks() []string {
	if len(v.Backports) == 0 {
		return nil
	}
	return []string{`--customize-hook=chroot "$1" apt-get --yes --no-install-recommends -t ` + v.release() + "-backports install " + strings.Join(v.Backports, " ")}
}

// hashPackages writes what else goes into the base.
func (v Variant) hashPackages(h io.Writer) {
	if len(v.Packages)+len(v.Backports) > 0 {
		fmt.Fprintf(h, "%q %q\n", v.Packages, v.Backports)
	}
}

// hashFiles writes what else goes into the image.
func (v Variant) hashFiles(h io.Writer) {
	for _, name := range slices.Sorted(maps.Keys(v.Files)) {
		fmt.Fprintf(h, "%s %d\n%s", name, len(v.Files[name]), v.Files[name])
	}
	for _, name := range slices.Sorted(maps.Keys(v.Pack)) {
		fmt.Fprintf(h, "pack %s %d\n%s", name, len(v.Pack[name]), v.Pack[name])
	}
}

// addFiles puts the variant's files beside the recipe's overlay.
func (b *builder) addFiles() error {
	for name, content := range b.Files {
		to := filepath.Join(b.work, "recipe/overlay", name)
		err := errors.Join(os.MkdirAll(filepath.Dir(to), 0o755), os.Chmod(filepath.Dir(to), 0o755), os.WriteFile(to, content, 0o755), os.Chmod(to, 0o755))
		if err != nil {
			return err
		}
	}
	return nil
}

// writePack writes the files of Pack into dir, for everybody to read whatever the umask is; scripts become executable.
func (v Variant) writePack(dir string) error {
	for name, content := range v.Pack {
		if !filepath.IsLocal(name) {
			return fmt.Errorf("%q is no path within the directory of pack.sh", name)
		}
		to, perm := filepath.Join(dir, name), os.FileMode(0o644)
		if bytes.HasPrefix(content, []byte("#!")) {
			perm = 0o755
		}
		err := errors.Join(os.MkdirAll(filepath.Dir(to), 0o755), os.WriteFile(to, content, perm), os.Chmod(to, perm))
		for d := filepath.Dir(name); d != "."; d = filepath.Dir(d) {
			err = errors.Join(err, os.Chmod(filepath.Join(dir, d), 0o755))
		}
		if err != nil {
			return err
		}
	}
	return os.Chmod(dir, 0o755)
}

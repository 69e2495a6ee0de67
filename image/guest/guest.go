// Package guest builds the virtual machine that the demo and the nested tests
// run: an unmodified Debian with a Redis server that writes each change to the
// disk before it acknowledges it, and with Duet's guest agent.
//
// # Place
//
// Tests of guests call Build, the rest of the project only sees a disk
// image. It imports image/{cache,child,compile,needs,sparse,step}, and compiles
// appliance/agent.
//
// BuildMinimal makes a guest that boots nothing but the kernel and Redis (minimal.sh). The servers
// that tests start are unpacked from Debian's packages here, too (servers.go).
//
// # How
//
//	mmdebstrap  ->  DIR/guest-base-HASH.tar   packages; HASH of the package list, the
//	                                          initramfs configuration, the apt sources
//	finish.sh   ->  DIR/guest-HASH.img        configuration, agent, ext4; HASH of those too
//
// The packages, the kernel and the initrd are the distribution's; what is ours
// is in recipe/, all of it things that an administrator may set:
//
//	early/      before the packages: an initrd with nothing but the way to the disk
//	overlay/    network by DHCP on a virtio NIC, a volatile journal, the agent's unit
//	masked      systemd units that a server in a virtual machine doesn't need
//	generators  systemd generators, likewise
//	redis.conf  appended to Debian's
//
// The disk is an ext4 file system without a partition table, labelled
// duet-guest. The host name is guest, as the VM's in the demo, Redis listens on port 6379, and on
// the serial console root logs in with the password "duet".
package guest

import (
	"bytes"
	"context"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/duet-ft/duet/image/cache"
	"github.com/duet-ft/duet/image/compile"
	"github.com/duet-ft/duet/image/step"
)

// SizeMiB is the size of the guest's disk in MiB.
const SizeMiB = 900

// ErrUnavailable says that this machine has no means to build the guest: a
// package that isn't installed, or no way to the distribution's mirror. Tests
// skip for it, and for nothing else.
var ErrUnavailable = errors.New("the guest can't be built here")

const (
	suite    = "bookworm"
	agentPkg = "github.com/duet-ft/duet/appliance/agent"
)

// packages are what the guest has beside Debian's essential ones and apt.
var packages = []string{
	"linux-image-cloud-amd64", "lz4", // lz4 packs the initrd
	"systemd-sysv", "udev", "iproute2", "redis-server",
	"dbus", // without it, systemd-logind doesn't see the power button
}

//go:embed recipe
var recipe embed.FS

// CacheDir is where images are kept: $DUET_CACHE, or duet in the user's cache
// directory.
func CacheDir() (string, error) { return cache.Dir() }

// Build returns the path of the guest's disk image in cacheDir, building it
// first if it isn't there; an empty cacheDir means CacheDir's. Callers work on a
// copy. log gets a line for each step. The first build downloads about 100 MB of
// packages, as the machine's apt is configured to. Two builds at the same time
// wait for each other.
func Build(ctx context.Context, cacheDir string, log func(line string)) (string, error) {
	return Variant{Name: "guest", MiB: SizeMiB}.Build(ctx, cacheDir, log)
}

// Build is the package's Build for a variant.
func (v Variant) Build(ctx context.Context, cacheDir string, log func(line string)) (string, error) {
	if cacheDir == "" {
		var err error
		if cacheDir, err = CacheDir(); err != nil {
			return "", err
		}
	}
	if err := os.MkdirAll(cacheDir, 0o755); err != nil {
		return "", err
	}
	cacheDir, err := filepath.Abs(cacheDir)
	if err != nil {
		return "", err
	}
	unlock, err := cache.Lock(ctx, filepath.Join(cacheDir, "guest.lock"), func() { log("guest: waiting for another build of it") })
	if err != nil {
		return "", err
	}
	defer unlock()
	// A user namespace's root is somebody else: it can't pass through a home
	// directory, so only root works beside the result.
	parent := cacheDir
	if os.Geteuid() != 0 {
		parent = os.TempDir()
	}
	work, done, err := cache.Scratch(parent, "duet-guest-", remove)
	if err != nil {
		return "", err
	}
	defer done()
	if err := os.Chmod(work, 0o755); err != nil {
		return "", err
	}
	return (&builder{Variant: v, dir: cacheDir, work: work, log: log}).build(ctx)
}

// builder is one call of Build.
type builder struct {
	Variant
	dir, work string
	log       func(string)
	mode      mode
}

func (b *builder) build(ctx context.Context) (string, error) {
	sources, err := aptSources("/")
	if err != nil {
		return "", err
	}
	base, _, err := b.paths(sources, nil)
	if err != nil {
		return "", err
	}
	// Where there is no image at all, the packages come before the agent: Go is likely to be busy then with the hosts'
	// programs, of whose parts the agent is made.
	if images, err := filepath.Glob(b.images()); err != nil || len(images) == 0 {
		if err := errors.Join(err, b.install(ctx, sources, base)); err != nil {
			return "", err
		}
	}
	tell := step.Begin(b.log, "guest: compiling its agent")
	program, err := compile.Program(ctx, agentPkg)
	tell.End()
	if err != nil {
		return "", err
	}
	_, image, err := b.paths(sources, program)
	if err != nil {
		return "", err
	}
	if exists(image) {
		return image, nil
	}
	if err := b.install(ctx, sources, base); err != nil {
		return "", err
	}
	agent := filepath.Join(b.work, "duet-agent")
	if err := errors.Join(os.WriteFile(agent, program, 0o755), b.addFiles()); err != nil {
		return "", err
	}
	if err := b.finish(ctx, base, agent, image); err != nil {
		return "", err
	}
	return image, errors.Join(cache.Prune(filepath.Join(b.dir, b.baseName()+"*.tar"), base), cache.Prune(b.images(), image))
}

// images is the pattern of the finished images' names.
func (b *builder) images() string { return filepath.Join(b.dir, b.Name+"-[0-9a-f]*.img") }

// install makes the base, unless it is there, and all that finish needs.
func (b *builder) install(ctx context.Context, sources, base string) (err error) {
	if b.mode.name != "" {
		return nil // done already
	}
	if err := buildable(b.dir); err != nil {
		return err
	}
	if b.mode, err = findMode(ctx); err != nil {
		return err
	}
	if err := b.unpackRecipe(); err != nil || exists(base) {
		return err
	}
	return b.bootstrap(ctx, sources, base)
}

// paths derives the cached files' names from all that goes into them.
func (b *builder) paths(sources string, agent []byte) (base, image string, err error) {
	h := sha256.New()
	fmt.Fprintf(h, "%s %q %q\n", b.release(), packages, sources)
	b.hashPackages(h)
	hashTree := func(match func(string) bool) error {
		return fs.WalkDir(recipe, "recipe", func(p string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() || !match(p) {
				return err
			}
			data, err := recipe.ReadFile(p)
			fmt.Fprintf(h, "%s %d\n%s", p, len(data), data)
			return err
		})
	}
	early := func(p string) bool { return strings.HasPrefix(p, "recipe/early/") }
	if err := hashTree(early); err != nil {
		return "", "", err
	}
	name := func() string { return hex.EncodeToString(h.Sum(nil)[:8]) }
	base = filepath.Join(b.dir, b.baseName()+name()+".tar")
	if err := hashTree(func(p string) bool { return !early(p) }); err != nil {
		return "", "", err
	}
	fmt.Fprintf(h, "%d MiB\n%s", b.MiB, agent)
	b.hashFiles(h)
	return base, filepath.Join(b.dir, b.Name+"-"+name()+".img"), nil
}

// unpackRecipe writes the embedded files into the work directory; scripts
// become executable.
func (b *builder) unpackRecipe() error {
	return fs.WalkDir(recipe, "recipe", func(p string, d fs.DirEntry, err error) error {
		to := filepath.Join(b.work, p)
		if err != nil {
			return err
		}
		if d.IsDir() {
			return errors.Join(os.MkdirAll(to, 0o755), os.Chmod(to, 0o755)) // whatever the umask is
		}
		data, err := recipe.ReadFile(p)
		if err != nil {
			return err
		}
		perm := os.FileMode(0o644)
		if bytes.HasPrefix(data, []byte("#!")) {
			perm = 0o755
		}
		return errors.Join(os.WriteFile(to, data, perm), os.Chmod(to, perm))
	})
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

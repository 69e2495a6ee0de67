// Package disk makes the host's disk image: it runs monogok (gokrazy's packer for one Go module), keeps the result in
// a cache under a hash of everything that went in, keeps kernel and command line beside it for direct kernel boots, and
// makes copies whose /perm holds given files.
//
// Used by image (main), image/lab and image/boottest. Imports appliance/esp, appliance/system,
// hvd/settings and image/{cache,child,internal/source,needs,sparse,step}.
//
// Layout of the image (gokrazy's, GPT with a hybrid MBR, 512-byte sectors):
//
//	LBA       0  protective MBR, then the GPT
//	       8192  EFI system partition, 100 MiB: systemd-boot, room for the kernels of two releases (appliance/esp)
//	     212992  root A, squashfs, 500 MiB
//	    1236992  root B, 500 MiB, empty
//	    2260992  /perm, the rest: zeroes, which the host's first boot makes an ext4 file system of (appliance/init)
//
// Equal sources make equal images, wherever they lie: the paths of files are left out, and times are fixed after the
// packer. What the building machine gives is its CA certificates and its time zone (/etc/ssl/certs, /etc/localtime), and its
// user the root key of updates. [Builder.Portable] leaves out the first two. The image has no
// identity and no secret.
//
// The cache directory:
//
//	images/<hash>/{disk.img,vmlinuz,cmdline.txt}       one built image
//	lock                                               held while building
package disk

import (
	"context"
	"crypto/ed25519"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/duet-ft/duet/hvd/settings"
	"github.com/duet-ft/duet/image/cache"
	"github.com/duet-ft/duet/image/internal/source"
	"github.com/duet-ft/duet/image/needs"
)

// DefaultSize is the size of an image file in bytes, which leaves some 900 MiB to /perm. A larger disk is
// fine: the rest of it stays unused.
const DefaultSize = 2 << 30

// Builder makes images. Root is needed, the rest has defaults.
type Builder struct {
	// Root is the directory of go.mod and config.json.
	Root string
	// Cache is where images are kept; empty means .cache/image in Root.
	Cache string
	// Log receives the packer's output; nil means none.
	Log io.Writer
	// Say gets a line every ten seconds while a build lasts, which says how far it is; nil means nobody does.
	Say func(line string)
	// RootKey is the public key whose releases the image's hosts take as updates; nil: they take none.
	RootKey ed25519.PublicKey
	// Portable takes nothing from this machine, as a release needs it: the hosts keep time in UTC
	// and trust Mozilla's CA certificates, and Go has the settings of [PortableEnv].
	Portable bool
}

// Image is a built disk image. Its files belong to the cache: boot copies of it, made by [Image.Copy].
type Image struct {
	// Path is the disk image itself, a sparse file of DefaultSize bytes.
	Path string
	// Kernel is the kernel (bzImage) and Cmdline its command line, for a direct boot without firmware.
	Kernel  string
	Cmdline string
	// Hostname is the name that config.json gives the hosts.
	Hostname string
	// Packages are the import paths of the programs that gokrazy supervises.
	Packages []string
	// Cached tells that nothing had to be built.
	Cached bool
}

// config is what is needed of gokrazy's config.json.
type config struct {
	Hostname        string
	Packages        []string
	GokrazyPackages []string
	KernelPackage   string
	SerialConsole   string
	Environment     []string

	InternalCompatibilityFlags struct{ InitPkg string }
}

// NewBuilder finds the module that the directory dir lies in. Outside of it, a program that
// "go install" has built uses its own version's sources, and keeps images in [cache.Dir].
func NewBuilder(dir string) (*Builder, error) {
	tree, err := source.Find(dir)
	if err != nil {
		return nil, err
	}
	b := &Builder{Root: tree.Dir}
	if tree.Installed != "" {
		if dir, err = cache.Dir(); err != nil {
			return nil, err
		}
		if b.Cache, err = filepath.Abs(filepath.Join(dir, "image")); err != nil {
			return nil, err
		}
	}
	return b, nil
}

// LabKey is the root key of the lab's hosts. Everybody knows it: images with it are for tests.
func LabKey() ed25519.PrivateKey {
	return ed25519.NewKeyFromSeed([]byte("the lab's hosts trust anybody...")[:ed25519.SeedSize])
}

// NewLabBuilder is NewBuilder for the lab's hosts.
func NewLabBuilder(dir string) (*Builder, error) {
	b, err := NewBuilder(dir)
	if err == nil {
		b.RootKey, _ = LabKey().Public().(ed25519.PublicKey)
	}
	return b, err
}

// Of is b for other sources. Their images are kept in a part of b's cache that has the given name.
func (b *Builder) Of(root, name string) *Builder {
	other := *b
	other.Root, other.Cache = root, filepath.Join(b.cache(), name)
	return &other
}

func (b *Builder) say(line string) {
	if b.Say != nil {
		b.Say(line)
	}
}

func (b *Builder) cache() string {
	if b.Cache != "" {
		return b.Cache
	}
	return filepath.Join(b.Root, ".cache", "image")
}

// Build returns the image of the present sources, from the cache if it is there, else packed anew.
func (b *Builder) Build(ctx context.Context) (*Image, error) {
	cfg, err := b.readConfig()
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(b.cache(), 0o755); err != nil {
		return nil, err
	}
	unlock, err := cache.Lock(ctx, filepath.Join(b.cache(), "lock"), func() { b.say("host image: waiting for another build of it") })
	if err != nil {
		return nil, err
	}
	defer unlock()

	hash, err := b.hash(ctx, cfg)
	if err != nil {
		return nil, err
	}
	dir := filepath.Join(b.cache(), "images", hash)
	img := &Image{
		Path: filepath.Join(dir, "disk.img"), Kernel: filepath.Join(dir, "vmlinuz"),
		Hostname: cfg.Hostname,
		Packages: append(append([]string{}, cfg.GokrazyPackages...), cfg.Packages...),
	}
	if _, err := os.Stat(dir); err == nil {
		img.Cached = true
	} else if err := b.pack(ctx, cfg, dir); err != nil {
		return nil, err
	}
	line, err := os.ReadFile(filepath.Join(dir, "cmdline.txt"))
	if err != nil {
		return nil, err
	}
	img.Cmdline = strings.TrimSpace(string(line))
	return img, cache.Prune(filepath.Join(b.cache(), "images", "*"), dir)
}

func (b *Builder) readConfig() (*config, error) {
	path := filepath.Join(b.Root, "config.json")
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var cfg config
	if _, err := settings.Clean(data); err != nil { // which says where the mistake is
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	if err := json.Unmarshal(data, &cfg); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	if cfg.Hostname == "" || cfg.KernelPackage == "" || cfg.InternalCompatibilityFlags.InitPkg == "" {
		return nil, fmt.Errorf("%s: Hostname, KernelPackage and InitPkg must be set", path)
	}
	return &cfg, nil
}

// pack builds the image into dir, which appears only when it is complete.
func (b *Builder) pack(ctx context.Context, cfg *config, dir string) error {
	if err := needs.Check(needs.Look(needs.Want{Rooms: needs.Image(b.cache())})); err != nil {
		return err
	}
	tmp, done, err := cache.Scratch(filepath.Dir(dir), "building-", os.RemoveAll)
	if err != nil {
		return err
	}
	defer done()
	path := filepath.Join(tmp, "disk.img")
	scratch := filepath.Join(tmp, "scratch")
	if err := os.Mkdir(scratch, 0o700); err != nil {
		return err
	}
	env, err := b.packerEnv(ctx, scratch)
	if err != nil {
		return err
	}
	if err := b.compile(ctx, cfg, env); err != nil {
		return err
	}
	if err := b.runMonogok(ctx, path, scratch, len(cfg.programs()), env); err != nil {
		return err
	}
	if err := os.RemoveAll(scratch); err != nil {
		return err
	}
	if err := fixTimes(path); err != nil {
		return err
	}
	kernelDir, err := b.kernelDir(ctx, cfg)
	if err != nil {
		return err
	}
	if err := makeBoot(path, kernelDir, cfg.SerialConsole, tmp); err != nil {
		return err
	}
	return os.Rename(tmp, dir)
}

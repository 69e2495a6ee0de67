// Command image builds what is flashed.
//
//	go run ./image build [-o FILE [-perm DIR]] [-netboot FILE] [-keys DIR] [-v]
//	go run ./image release [-keys DIR] [-o DIR]
//	go run ./image flash [-image FILE] [-yes] DEVICE
//	go run ./image key [-keys DIR] [-serial N] root|release
//	go run ./image bundle [-keys DIR] [-o FILE | -check FILE]
//	go run ./image perm -portal ADDRESS -target NAME [-lun N] [-user NAME -secret SECRET] DIR
//	go run ./image guest FILE
//	go run ./image packages [-tests] [-kernel]
//	go run ./image replay [-to N] [-screen N] [-core FILE] [-console] [-gdb PORT] RECORDING
//
// It also runs outside a checkout, after "go install github.com/duet-ft/duet/image@VERSION".
//
// Release writes the files that people download.
// Build packs the host's disk image as config.json says, from the cache if nothing has changed, and prints where it is
// and its hash; -perm puts the files of a directory on the image's /perm, which is empty else and made by the host's
// first boot. Flash writes it to a USB stick or disk and reads it back. Bundle makes a signed update of it, with the keys
// that key makes. Perm makes two such directories, for the hosts of a pair. Guest writes
// the disk of the demo's guest, for a first virtual machine. Packages installs the Debian packages that tests and demo
// need and that are missing; a user who isn't root is told how; -tests and -kernel name others. Replay executes a recording in a host that QEMU emulates.
//
// The work is done in image/disk, appliance/flash, image/guest, image/internal/dist, image/needs,
// image/nested and image/updates; it also imports appliance/bundle, appliance/release,
// hvd/boot/ovmf, hvd/hostcfg, hvd/hostkey, hvd/recording and hvd/settings.
package main

import (
	"context"
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/boot/ovmf"
	"github.com/duet-ft/duet/image/child"
	"github.com/duet-ft/duet/image/disk"
	"github.com/duet-ft/duet/image/internal/source"
	"github.com/duet-ft/duet/image/sbom"
	"github.com/duet-ft/duet/image/sparse"
)

// self is how the user runs this program.
var self = source.Run("image")

var usage = "usage: " + self + " build|release|flash|key|bundle|perm|guest|packages|replay; COMMAND -h tells more"

func main() {
	ctx, stop := child.UntilEnded()
	defer stop()
	command := ""
	if len(os.Args) > 1 {
		command = os.Args[1]
	}
	var err error
	switch {
	case slices.Contains([]string{"help", "-h", "-help", "--help"}, command):
		fmt.Println(usage)
	case command == "build":
		err = build(ctx, os.Args[2:])
	case command == "release":
		err = makeRelease(ctx, os.Args[2:])
	case command == "perm":
		err = perm(os.Args[2:])
	case command == "flash":
		err = flashDevice(ctx, os.Args[2:])
	case command == "bundle":
		err = makeBundle(ctx, os.Args[2:])
	case command == "key":
		stop() // it waits for what is typed, and has nothing to clean up
		err = key(os.Args[2:])
	case command == "guest":
		err = guestDisk(ctx, os.Args[2:])
	case command == "packages":
		err = packages(ctx, os.Args[2:])
	case command == "replay":
		err = replay(ctx, os.Args[2:])
	default:
		fmt.Fprintln(os.Stderr, usage)
		os.Exit(2)
	}
	if err != nil && !errors.Is(err, flag.ErrHelp) {
		fmt.Fprintln(os.Stderr, "image:", err)
		os.Exit(1)
	}
}

// parse reads a command's flags. Help goes to standard output, and a mistake is one line.
func parse(flags *flag.FlagSet, args []string) error {
	flags.SetOutput(io.Discard)
	err := flags.Parse(args)
	if errors.Is(err, flag.ErrHelp) {
		flags.SetOutput(os.Stdout)
		flags.Usage()
		return err
	}
	if err != nil {
		return fmt.Errorf("%s: %w; %s -h shows the flags", flags.Name(), err, flags.Name())
	}
	return nil
}

func build(ctx context.Context, args []string) error {
	flags := flag.NewFlagSet("build", flag.ContinueOnError)
	out := flags.String("o", "", "also write the image to `FILE`")
	files := flags.String("perm", "", "put the files of `DIR` on the /perm of the file that -o names")
	boot := flags.String("netboot", "", "also write what a server's firmware loads over a network to `FILE`, such as duet.efi")
	verbose := flags.Bool("v", false, "show what the packer says")
	keys := flags.String("keys", defaultKeys(), "hosts take updates that the root key of `DIR` vouches for (key -h)")
	if err := parse(flags, args); err != nil {
		return err
	}
	switch {
	case flags.NArg() > 0:
		return fmt.Errorf("build: %.40q is no flag; build -h shows them", flags.Arg(0))
	case *files != "" && *out == "":
		return errors.New("build: -perm needs -o")
	}
	var onPerm map[string][]byte
	if *files != "" {
		var err error
		if onPerm, err = hostFiles(*files, func(line string) { fmt.Fprintln(os.Stderr, line) }); err != nil {
			return err
		}
	}
	var log io.Writer
	if *verbose {
		log = os.Stderr
	}
	start := time.Now()
	img, err := buildImage(ctx, *keys, log)
	if err != nil {
		return err
	}
	if *boot != "" {
		if err := writeBootFile(img, *boot); err != nil {
			return err
		}
	}
	if *out != "" {
		copyTo := func() error { return sparse.Copy(*out, img.Path, 0o644) }
		if *files != "" {
			copyTo = func() error { return img.Copy(ctx, *out, onPerm) }
		}
		if err := copyTo(); err != nil {
			return err
		}
		if err := writeSBOM(*out); err != nil {
			return err
		}
		img.Path = *out
	}
	hash, err := hashOf(img.Path)
	if err != nil {
		return err
	}
	how := "packed"
	if img.Cached {
		how = "unchanged, from the cache"
	}
	fmt.Printf("image     %s (%s, %.1f s)\n", img.Path, how, time.Since(start).Seconds())
	fmt.Printf("kernel    %s\n", img.Kernel)
	fmt.Printf("cmdline   %s\n", img.Cmdline)
	fmt.Printf("firmware  edk2 %s, for guests\n", ovmf.Version)
	fmt.Printf("sha256    %x\n", hash)
	tellKey(*keys)
	return nil
}

// writeSBOM puts the list of what is in an image beside it: duet.cdx.json for duet.img. An image that goes to a device gets none.
func writeSBOM(image string) error {
	if info, err := os.Stat(image); err != nil || !info.Mode().IsRegular() {
		return err
	}
	b, err := disk.NewBuilder(".")
	if err != nil {
		return err
	}
	list, err := sbom.Make(b.Root)
	if err != nil {
		return fmt.Errorf("the list of what is in the image: %w", err)
	}
	return os.WriteFile(strings.TrimSuffix(image, ".img")+".cdx.json", list, 0o644)
}

func writeBootFile(img *disk.Image, path string) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	return errors.Join(img.WriteBootFile(f), f.Close())
}

// tellKey says if hosts with an image that is built now will lack the key for updates.
func tellKey(keys string) {
	if _, err := readRootKey(keys); err != nil {
		fmt.Printf("updates   hosts with this image take none until they get a key (duet host set update_key=@root.pub): %v\n", err)
	}
}

// hashOf is the SHA-256 of a file.
func hashOf(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	h := sha256.New()
	if _, err := io.Copy(h, f); err != nil {
		return nil, err
	}
	return h.Sum(nil), nil
}

// buildImage builds the image of the present sources, whose hosts take updates by the root key in the directory keys, if there
// is one; log gets what the packer says, or is nil.
func buildImage(ctx context.Context, keys string, log io.Writer) (*disk.Image, error) {
	b, err := disk.NewBuilder(".")
	if err != nil {
		return nil, err
	}
	b.Log = log
	b.Say = func(line string) { fmt.Fprintln(os.Stderr, line) }
	if b.RootKey, err = readRootKey(keys); err != nil && !errors.Is(err, errNoRootKey) {
		return nil, err
	}
	return b.Build(ctx)
}

// Package uefiguest builds disks on which Debian boots as it does on people's servers: by UEFI firmware and a boot loader
// of its own, with a root file system that the host needn't be able to read.
//
// # Place
//
// Tests of booting by firmware call [Layout.Build]. It imports image/guest, whose guest is on each of these disks.
//
// # The guests
//
// They have all that package guest describes, and beside it a login prompt on the screen, efibootmgr and kexec. The initrd
// loads virtio_input and evdev; all other modules of the cloud kernel are there for modprobe. The kernel's arguments are
// "root=... rw console=tty0 console=ttyS0 quiet". /boot and /boot/efi are in fstab, but a boot doesn't mount them.
//
// A disk is raw, with a GPT whose first partition is the EFI system partition. The boot loader is also at
// EFI/BOOT/BOOTX64.EFI, where firmware without variables finds it, and waits for nobody. GRUB says [GRUBLine] on the screen
// and on the serial line. The two CDs, [Cloud] and [Tiny] differ from all this as their comments say.
//
// # How
//
// All layouts of one release of Debian but Cloud share one installation of packages, from which the boot loaders come, too.
// recipe/common/pack.sh has the steps from there to a disk, and recipe/LAYOUT/layout.sh puts them together; overlay/ of both
// goes into the guest. Nothing is mounted, so it takes no more rights than package guest does. As there, the initrd is
// without udev, since each process costs an emulated guest on an emulated host about a second.
package uefiguest

import (
	"context"
	"embed"
	"fmt"
	"io/fs"
	"maps"
	"os/exec"
	"slices"
	"strings"

	"github.com/duet-ft/duet/image/guest"
)

// What tests type, and what they can wait for on the serial console.
const (
	// GRUBLine says that GRUB has read its configuration.
	GRUBLine = "GRUB: loading Linux"
	// Passphrase opens the disk of GRUBLUKSXFS.
	Passphrase = "duet"
	// AskLine says that Passphrase and Enter can be typed at the screen now. It comes again after a wrong one.
	AskLine = "unlock: type the passphrase at the screen"
	// OpenLine says that the passphrase was right.
	OpenLine = "unlock: the disk is open"
	// CDLine is the content of a file on LiveCD, which its initrd prints.
	CDLine = "live-cd: this line was read from the CD"
	// InstalledLine says that the system of InstallCD is on the disk, and FailedLine that it won't be.
	InstalledLine, FailedLine = "install: done", "install: failed"
	// TinyLine says that Tiny has booted.
	TinyLine = "tiny: ready"
)

// InstallMiB is the size of a disk for the system of InstallCD.
const InstallMiB = 320

// Layout is one way to put a system on a disk.
type Layout struct {
	// Name tells it from the others.
	Name string

	dir   string            // in recipe/
	suite string            // of Debian, if not that of package guest
	more  []string          // packages that the other layouts are without
	tools []string          // programs that its layout.sh runs on this computer
	files map[string][]byte // for layout.sh, beside those of the recipe
}

var (
	// GRUBLVM has GRUB, a partition for /boot, and ext4 on the logical volume guest/root.
	GRUBLVM = Layout{Name: "grub-lvm", dir: "grub-lvm", tools: []string{"sfdisk"}, files: lvmFiles(80)}
	// GRUBLVM13 is the same with Debian 13, which takes an installation of packages of its own.
	GRUBLVM13 = Layout{Name: "debian13-grub-lvm", dir: "grub-lvm", suite: "trixie", tools: []string{"sfdisk"}, files: lvmFiles(80)}
	// UKIBtrfs has systemd-boot, which starts a unified kernel image, and Btrfs.
	UKIBtrfs = Layout{Name: "uki-btrfs", dir: "uki-btrfs", tools: []string{"sfdisk", "objcopy", "objdump", "mkfs.btrfs"}}
	// GRUBLUKSXFS has GRUB, a partition for /boot, and XFS inside LUKS1. It has to be the first virtio disk.
	GRUBLUKSXFS = Layout{
		Name: "grub-luks-xfs", dir: "grub-luks-xfs", tools: []string{"sfdisk", "mkfs.xfs", "xfs_db", "qemu-img"},
		files: map[string][]byte{"passphrase": []byte(Passphrase)},
	}
	// LiveCD is no disk but an ISO image for a drive on virtio-scsi. GRUB starts a kernel whose initrd prints CDLine and then
	// offers a shell on the serial console; nothing else of the guest is on it.
	LiveCD = Layout{Name: "live-cd", dir: "live-cd", tools: []string{"xorriso"}, files: map[string][]byte{"hello.txt": []byte(CDLine + "\n")}}
	// InstallCD is such an image with a live system, which installs itself on the first virtio disk without asking, says InstalledLine or
	// FailedLine, and switches off. That disk needs InstallMiB. It then starts only by the UEFI variable that grub-install has made.
	InstallCD = Layout{Name: "install-cd", dir: "install-cd", tools: []string{"xorriso", "mksquashfs"}}
	// Cloud has GRUB and ext4, and cloud-init with netplan, as Debian's cloud images do. cloud-init knows no data source but NoCloud.
	Cloud = Layout{Name: "cloud", dir: "cloud", more: []string{"cloud-init", "netplan.io", "openssh-server", "sudo"}, tools: []string{"sfdisk"}}
	// Tiny has no boot loader, and of Debian little more than kernel and shell, so that many run on one emulated host. It says TinyLine, and then
	// answers each word on its serial console: see recipe/tiny/init.
	Tiny = Layout{Name: "tiny", dir: "tiny", tools: []string{"sfdisk"}}
)

// Layouts are all there are.
var Layouts = []Layout{GRUBLVM, UKIBtrfs, GRUBLUKSXFS, LiveCD, GRUBLVM13, InstallCD, Cloud, Tiny}

// packages are those of all layouts, so that they are installed once.
var packages = []string{
	"lvm2", "cryptsetup-bin", "grub-efi-amd64-bin", "systemd-boot-efi", "efibootmgr", "kexec-tools",
	"fdisk", "dosfstools", "grub2-common", // for InstallCD
}

//go:embed recipe
var recipe embed.FS

// Build returns the path of the layout's image, as guest.Build does for the usual guest. Callers work on a copy. The error
// is guest.ErrUnavailable also where a program is missing that the layout is made with.
func (l Layout) Build(ctx context.Context, cacheDir string, log func(line string)) (string, error) {
	if names := missing(slices.Concat([]string{"mkfs.fat", "mcopy"}, l.tools)); len(names) > 0 {
		return "", fmt.Errorf("%w: %s needs programs whose packages \"go run ./image packages\" installs: %s",
			guest.ErrUnavailable, l.Name, strings.Join(names, " "))
	}
	v, err := l.variant()
	if err != nil {
		return "", err
	}
	return v.Build(ctx, cacheDir, log)
}

// variant is the layout in the terms of package guest.
func (l Layout) variant() (guest.Variant, error) {
	v := guest.Variant{Name: "uefi-" + l.Name, Base: "uefi" + l.suite, Suite: l.suite, MiB: guest.SizeMiB, Packages: packages, Pack: map[string][]byte{}}
	if len(l.more) > 0 {
		v.Base, v.Packages = v.Name, slices.Concat(packages, l.more)
	}
	for _, dir := range []string{"recipe/common", "recipe/" + l.dir} {
		err := fs.WalkDir(recipe, dir, func(path string, d fs.DirEntry, err error) error {
			if err == nil && !d.IsDir() {
				v.Pack[strings.TrimPrefix(path, dir+"/")], err = recipe.ReadFile(path)
			}
			return err
		})
		if err != nil {
			return guest.Variant{}, err
		}
	}
	maps.Copy(v.Pack, l.files)
	return v, nil
}

// missing returns those of the programs that are neither on the PATH nor among the system's, which a user's shell may leave out.
func missing(programs []string) []string {
	return slices.DeleteFunc(programs, func(name string) bool {
		return slices.ContainsFunc([]string{"", "/usr/sbin/", "/sbin/"}, func(dir string) bool {
			_, err := exec.LookPath(dir + name)
			return err == nil
		})
	})
}

// Package needs knows what a computer needs to build hosts and guests and to run them in QEMU: Debian packages, memory,
// room on disks, rights. It says in one line what to do where something is missing, and installs packages as root.
//
// image (packages), the demo, soak, bench and the tests call it before they begin anything long. It imports
// image/step. [Check] is pure; [Look] gathers what it judges.
package needs

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// Package is a Debian package that something here needs.
type Package struct {
	// Name is the package's name.
	Name string
	// Purpose says what it is for.
	Purpose string
}

// Packages lists what must be installed to build guests and run them on emulated hosts: for the demo, and for most tests.
var Packages = []Package{
	{"qemu-system-x86", "runs the hosts"},
	{"ovmf", "UEFI firmware of the hosts"},
	{"mmdebstrap", "builds the guest"},
	{"e2fsprogs", "makes and checks file systems"},
}

// UserPackages lists what building guests needs beside Packages where it isn't done by root.
var UserPackages = []Package{
	{"uidmap", "gives the guest's files their owners"},
}

// TestPackages lists what the tests of "make test" compare Duet with. A server doesn't belong in
// these lists, since its package starts a service: see guest.UnpackServers.
var TestPackages = []Package{
	{"make", "runs the targets of the Makefile"},
	{"acpica-tools", "reads the guest's ACPI tables"},
	{"age", "decrypts backups as the manual does"},
	{"binutils", "reads the boot file's sections"},
	{"btrfs-progs", "makes Btrfs file systems"},
	{"bzip2", "packs kernels"},
	{"curl", "asks the hosts' interface as the manual does"},
	{"cpio", "packs an initrd"},
	{"cpuid", "decodes the guest's processor"},
	{"dmidecode", "decodes the guest's SMBIOS"},
	{"dosfstools", "makes EFI system partitions"},
	{"fdisk", "makes partition tables"},
	{"gdb", "debugs recordings"},
	{"gdisk", "reads partition tables"},
	{"genisoimage", "makes images of CDs"},
	{"grub-common", "reads configurations of GRUB"},
	{"libiscsi-bin", "tests the mirror's iSCSI target"},
	{"lz4", "packs kernels"},
	{"mtools", "fills EFI system partitions"},
	{"openssl", "fetches a host's certificate as the manual does"},
	{"p7zip-full", "packs disk images"},
	{"qemu-utils", "makes disk images of all kinds"},
	{"sg3-utils", "decodes what the CD drive says"},
	{"squashfs-tools", "makes file systems of live CDs"},
	{"unzip", "unpacks disk images"},
	{"xfsprogs", "makes XFS file systems"},
	{"xorriso", "makes images of CDs that start from USB sticks, and in Bochs"},
	{"xxd", "decodes a fingerprint as the manual does"},
	{"xxhash", "checks backups as the manual does"},
	{"xz-utils", "packs kernels"},
	{"zip", "packs disk images"},
	{"zstd", "packs kernels"},
}

// CheckPackages lists what "make check" needs from Debian, whose Node.js is too old for it.
var CheckPackages = []Package{
	{"git", "gets the sources of the releases"},
}

// LaterPackages lists what only "make test-ci" and the release check need.
var LaterPackages = []Package{
	{"chromium", "shows the hosts' page"},
	{"gcc", "links the race detector"},
	{"libc6-dev", "the same"},
	{"grub-pc-bin", "a boot loader for the guests' BIOS"},
	{"gvncviewer", "a VNC viewer for guests' screens"},
	{"isolinux", "a boot loader for CDs"},
	{"openssh-client", "logs in to a guest that cloud-init has set up"},
	{"rclone", "an SFTP server for backups"},
	{"restic", "a baseline for the processor time of backups"},
	{"seabios", "the guests' BIOS, for make firmware"},
	{"syslinux-common", "modules of isolinux"},
}

// AllTestPackages is what all tiers together need.
var AllTestPackages = slices.Concat(Packages, TestPackages, CheckPackages, LaterPackages)

// programs has what each package is needed for, where that isn't a program of its own name. With
// that program on the PATH, or that file in its place, the package isn't missing.
var programs = map[string]string{
	"qemu-system-x86": "qemu-system-x86_64", "ovmf": "/usr/share/OVMF/OVMF_CODE_4M.fd", "e2fsprogs": "mke2fs",
	"uidmap": "newuidmap", "acpica-tools": "iasl", "binutils": "objdump", "btrfs-progs": "mkfs.btrfs",
	"dosfstools": "mkfs.fat", "fdisk": "sfdisk", "gdisk": "sgdisk", "grub-common": "grub-script-check",
	"gvncviewer": "gvnccapture", "libc6-dev": "/usr/include/stdio.h", "mtools": "mcopy",
	"libiscsi-bin":   "iscsi-test-cu",
	"openssh-client": "ssh", "p7zip-full": "7z", "qemu-utils": "qemu-img",
	"sg3-utils":   "sg_inq",
	"grub-pc-bin": "/usr/lib/grub/i386-pc/boot.img", "isolinux": "/usr/lib/ISOLINUX/isolinux.bin",
	"seabios": "/usr/share/seabios/bios-256k.bin", "syslinux-common": "/usr/lib/syslinux/modules/bios/ldlinux.c32",
	"squashfs-tools": "mksquashfs", "xfsprogs": "mkfs.xfs", "xxhash": "xxh128sum", "xz-utils": "xz",
}

func programOf(pkg string) string { return cmp.Or(programs[pkg], pkg) }

// present reports whether there is such a program, or such a file for an absolute path.
func present(program string) bool {
	if filepath.IsAbs(program) {
		_, err := os.Stat(program)
		return err == nil
	}
	_, err := exec.LookPath(program)
	return err == nil
}

// KernelPackages lists what "make kernel" needs.
var KernelPackages = []Package{
	{"gcc", "compiles it"},
	{"make", "runs its build"},
	{"flex", "makes its parsers"},
	{"bison", "makes its parsers"},
	{"bc", "computes its constants"},
	{"patch", "applies the patches"},
	{"perl", "runs its scripts"},
	{"xz-utils", "unpacks its source"},
	{"zstd", "packs it"},
	{"libelf-dev", "reads its objects"},
	{"linux-source-6.12", "its source, from the distribution's security updates"},
}

// Missing names the packages of Packages that are not installed, by dpkg or in another way.
func Missing() []string { return missing(Packages) }

func missing(packages []Package) []string {
	var names []string
	for _, p := range packages {
		if present(programOf(p.Name)) {
			continue
		}
		out, err := exec.Command("dpkg-query", "-W", "-f", "${db:Status-Status}", p.Name).Output()
		if err != nil || strings.TrimSpace(string(out)) != "installed" {
			names = append(names, p.Name)
		}
	}
	return names
}

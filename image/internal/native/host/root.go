package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/image/internal/native"
)

// kernelSys is sysfs once more, without what is laid over parts of /sys.
const kernelSys = "/kernel-sys"

const kvmDevice = "/dev/kvm"

// hasKVM reports whether the host was started with native.Config.KVM.
func hasKVM() bool { return unix.Access(kvmDevice, unix.F_OK) == nil }

// makeRoot gives the namespace a root file system like the image's. Of this computer's files it has
// only the program, /perm, its data disks, a few devices, and the race detector's C library.
func makeRoot(cfg native.Config) error {
	root := filepath.Join(filepath.Dir(cfg.Perm), "root")
	var err error
	mount := func(source, target, kind string, flags uintptr) {
		if target = filepath.Join(root, target); err == nil {
			if err = errors.Join(mountPoint(source, target, flags), unix.Mount(source, target, kind, flags, "")); err != nil {
				err = fmt.Errorf("mount %s: %w", source, err)
			}
		}
	}
	err = unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, "")
	mount("tmpfs", "/", "tmpfs", 0)
	mount("proc", "/proc", "proc", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC)
	for _, at := range []string{"/sys", kernelSys} {
		mount("sysfs", at, "sysfs", unix.MS_RDONLY|unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC)
	}
	mount(cfg.Program, program, "", unix.MS_BIND)
	mount(cfg.Perm, "/perm", "", unix.MS_BIND)
	for _, path := range []string{"/dev/null", "/dev/urandom", "/dev/net/tun", "/lib", "/lib64"} {
		mount(path, path, "", unix.MS_BIND|unix.MS_REC)
	}
	if cfg.KVM {
		mount(kvmDevice, kvmDevice, "", unix.MS_BIND)
	}
	mount("tmpfs", driveFiles, "tmpfs", 0)
	if d := cfg.Drives; d != nil {
		if mount(d.Files, driveFiles, "", unix.MS_BIND); d.Sockets != "" {
			mount(d.Sockets, driveSockets, "", unix.MS_BIND)
		}
	}
	mount("tmpfs", "/run", "tmpfs", 0)
	mount("tmpfs", "/tmp", "tmpfs", 0)
	mount("tmpfs", "/sys/bus", "tmpfs", 0) // this computer's devices aren't the host's
	if err != nil {
		return err
	}
	if err := errors.Join(unix.Chdir(root), unix.PivotRoot(".", ".")); err != nil {
		return err
	}
	return errors.Join(unix.Unmount(".", unix.MNT_DETACH), unix.Chdir("/"), countPCIeErrors(0))
}

// mountPoint makes a directory, or a file where one is bound.
func mountPoint(source, target string, flags uintptr) error {
	if info, err := os.Stat(source); flags&unix.MS_BIND != 0 && err == nil && !info.IsDir() {
		return errors.Join(os.MkdirAll(filepath.Dir(target), 0o755), os.WriteFile(target, nil, 0o644))
	}
	return os.MkdirAll(target, 0o755)
}

// countPCIeErrors gives the host a PCIe device that has reported so many uncorrected errors (Linux,
// Documentation/ABI/testing/sysfs-bus-pci-devices-aer_stats).
func countPCIeErrors(n int) error {
	const device = "/sys/bus/pci/devices/0000:00:01.0/"
	return errors.Join(
		os.MkdirAll(device, 0o755),
		os.WriteFile(device+"aer_dev_correctable", []byte("TOTAL_ERR_COR 0\n"), 0o644),
		os.WriteFile(device+"aer_dev_fatal", []byte("TOTAL_ERR_FATAL 0\n"), 0o644),
		os.WriteFile(device+"aer_dev_nonfatal", fmt.Appendln(nil, "TOTAL_ERR_NONFATAL", n), 0o644),
	)
}

// passForNIC has a tap look like a network card in sysfs: with a device, and without tun_flags.
func passForNIC(name string) error {
	dir := "/devices/virtual/net/" + name + "/"
	entries, err := os.ReadDir(kernelSys + dir)
	if err := errors.Join(err, unix.Mount("tmpfs", "/sys"+dir, "tmpfs", 0, "")); err != nil {
		return err
	}
	errs := []error{os.Mkdir("/sys"+dir+"device", 0o755)}
	for _, e := range entries {
		if e.Name() != "tun_flags" {
			errs = append(errs, os.Symlink(kernelSys+dir+e.Name(), "/sys"+dir+e.Name()))
		}
	}
	return errors.Join(errs...)
}

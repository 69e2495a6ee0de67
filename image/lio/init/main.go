// Command init is process 1 of the machine that image/lio builds: it carries out the steps in /steps, one a line, and says
// on the console that the target serves. Its kernel does the rest. Then it takes steps from the console, and says "DONE" and the step behind each.
//
//	module FILE            load a kernel module
//	address DEV ADDRESS    give a network interface an address, and switch it on
//	mkdir PATH             make a directory, in configfs an object of the target
//	link OLD NEW           make a symbolic link, in configfs a unit's export
//	mount TYPE PATH [OPT]  mount a file system of the kernel's
//	remount PATH OPT       change its options
//	ext4 DEV PATH          mount a disk
//	ballast FILE BYTES     size a file so that it leaves BYTES of its file system free
//	loop DEV FILE BYTES    put a loop device on a new sparse file
//	write PATH TEXT        write a setting
//	remove PATH            remove one of these
package main

import (
	"bufio"
	"fmt"
	"os"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

func main() {
	if err := serve(); err != nil {
		fmt.Println("TARGET FAILED:", err)
		_ = unix.Reboot(unix.LINUX_REBOOT_CMD_POWER_OFF)
	}
	fmt.Println("TARGET SERVES")
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		if err := step(lines.Text()); err != nil {
			fmt.Printf("FAILED %s: %v\n", lines.Text(), err)
			continue
		}
		fmt.Println("DONE", lines.Text())
	}
	for {
		_ = unix.Pause() // a signal ends it; process 1 must not end
	}
}

func serve() error {
	for _, m := range []struct{ kind, at string }{{"proc", "/proc"}, {"sysfs", "/sys"}, {"devtmpfs", "/dev"}} {
		if err := os.MkdirAll(m.at, 0o755); err != nil {
			return err
		}
		if err := unix.Mount(m.kind, m.at, m.kind, 0, ""); err != nil && err != unix.EBUSY {
			return fmt.Errorf("mount %s: %w", m.at, err)
		}
	}
	steps, err := os.ReadFile("/steps")
	if err != nil {
		return err
	}
	for line := range strings.Lines(string(steps)) {
		line = strings.TrimSuffix(line, "\n")
		if err := step(line); err != nil {
			return fmt.Errorf("%s: %w", line, err)
		}
	}
	return nil
}

func step(line string) error {
	verb, rest, _ := strings.Cut(line, " ")
	first, second, _ := strings.Cut(rest, " ")
	switch verb {
	case "module":
		return load(first)
	case "address":
		return address(first, second)
	case "mkdir":
		return os.MkdirAll(first, 0o755)
	case "mount":
		path, options, _ := strings.Cut(second, " ")
		return unix.Mount(first, path, first, 0, options)
	case "remount":
		return unix.Mount("", first, "", unix.MS_REMOUNT, second)
	case "ext4":
		return unix.Mount(first, second, "ext4", 0, "")
	case "ballast":
		return withFile(rest, ballast)
	case "loop":
		return withFile(second, func(f *os.File, size int64) error { return loop(first, f, size) })
	case "link":
		return os.Symlink(first, second)
	case "remove":
		return os.Remove(first)
	case "write":
		return os.WriteFile(first, []byte(second), 0)
	}
	return fmt.Errorf("unknown step %q", verb)
}

func load(file string) error {
	f, err := os.Open("/" + file)
	if err != nil {
		return err
	}
	defer f.Close()
	return unix.FinitModule(int(f.Fd()), "", 0)
}

func address(dev, text string) error {
	link, err := netlink.LinkByName(dev)
	if err != nil {
		return err
	}
	addr, err := netlink.ParseAddr(text)
	if err != nil {
		return err
	}
	if err := netlink.AddrAdd(link, addr); err != nil {
		return err
	}
	return netlink.LinkSetUp(link)
}

// withFile parses "FILE BYTES", and calls do with that file, emptied.
func withFile(args string, do func(f *os.File, bytes int64) error) error {
	var path string
	var bytes int64
	if _, err := fmt.Sscan(args, &path, &bytes); err != nil {
		return err
	}
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	defer f.Close()
	return do(f, bytes)
}

func ballast(f *os.File, free int64) error {
	var fs unix.Statfs_t
	err := unix.Fstatfs(int(f.Fd()), &fs)
	if size := int64(fs.Bavail)*fs.Bsize - free; err == nil && size > 0 {
		err = unix.Fallocate(int(f.Fd()), 0, 0, size)
	}
	return err
}

func loop(device string, f *os.File, size int64) error {
	if err := f.Truncate(size); err != nil {
		return err
	}
	dev, err := os.OpenFile(device, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer dev.Close()
	return unix.IoctlSetInt(int(dev.Fd()), unix.LOOP_SET_FD, int(f.Fd()))
}

// Package offline runs a package's tests in a network namespace that has only a loopback. The CLI
// dials what a host advertises, and a browser dials its maker: neither may reach a real network.
package offline

import (
	"errors"
	"log"
	"os"
	"os/exec"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"
)

// inside is set in the environment of the processes in the namespace.
const inside = "DUET_TEST_OFFLINE"

// Enter is for TestMain. It runs the program again in the namespace, and returns only there.
// A go command can't download modules there: make packages has done that.
func Enter() {
	if os.Getenv(inside) != "" {
		if err := loopbackUp(); err != nil {
			log.Fatalf("the loopback of the tests' network namespace: %v", err)
		}
		return
	}
	cmd := exec.Command(os.Args[0], os.Args[1:]...)
	cmd.Env = append(os.Environ(), inside+"=1")
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:  unix.CLONE_NEWUSER | unix.CLONE_NEWNET,
		UidMappings: []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}},
		Pdeathsig:   unix.SIGKILL,
	}
	runtime.LockOSThread() // Pdeathsig comes when this thread ends
	if err := cmd.Run(); err != nil && !errors.As(err, new(*exec.ExitError)) {
		log.Fatalf("these tests need user and network namespaces: %v", err)
	}
	os.Exit(cmd.ProcessState.ExitCode())
}

func loopbackUp() error {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	lo, err := unix.NewIfreq("lo")
	if err != nil {
		return err
	}
	lo.SetUint16(unix.IFF_UP)
	return unix.IoctlIfreq(fd, unix.SIOCSIFFLAGS, lo)
}

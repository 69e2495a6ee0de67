// Package offline runs tests or commands in a network namespace that has only a loopback. The CLI
// dials what a host advertises, and a browser dials its maker: neither may reach a real network.
package offline

import (
	"log"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/image/child"
)

// inside is set in the environment of the processes in the namespace.
const inside = "DUET_TEST_OFFLINE"

// Enter is for TestMain. It runs the program again in the namespace, and returns only there.
// A go command can't download modules there: make packages has done that.
func Enter() { enter(nil) }

// enter is Enter, with a function that accompanies the process in the namespace, or nil.
func enter(beside func(pid int)) {
	if os.Getenv(inside) != "" {
		if err := loopbackUp(); err != nil {
			log.Fatalf("the loopback of the tests' network namespace: %v", err)
		}
		return
	}
	cmd := exec.Command(os.Args[0], os.Args[1:]...)
	cmd.Env, cmd.SysProcAttr = append(os.Environ(), inside+"=1"), child.Namespaces(syscall.CLONE_NEWNET)
	exitWith(cmd, beside)
}

// exitWith runs a command in place of this process, and meanwhile beside, unless that is nil.
func exitWith(cmd *exec.Cmd, beside func(pid int)) {
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.SysProcAttr.Pdeathsig = unix.SIGKILL
	runtime.LockOSThread() // Pdeathsig comes when this thread ends
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, unix.SIGINT, unix.SIGQUIT)
	if err := cmd.Start(); err != nil {
		log.Fatalf("in a user and network namespace, which these tests need: %v", err)
	}
	if beside != nil {
		go beside(cmd.Process.Pid)
	}
	go func() {
		for s := range signals {
			_ = cmd.Process.Signal(s) // it may have ended
		}
	}()
	_ = cmd.Wait() // the exit code tells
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

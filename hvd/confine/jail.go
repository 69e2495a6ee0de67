package confine

import (
	"errors"
	"fmt"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
	"kernel.org/pub/linux/libs/security/libcap/cap"
	"kernel.org/pub/linux/libs/security/libcap/psx"
)

// Namespaces are the flags of clone(2) with which a process is started that is to call [Jail]. There is no user namespace: a process has all
// capabilities in one of its own, and with them reaches much more of the kernel.
const Namespaces = unix.CLONE_NEWNS | unix.CLONE_NEWPID | unix.CLONE_NEWNET | unix.CLONE_NEWIPC | unix.CLONE_NEWUTS | unix.CLONE_NEWCGROUP

// firstUser is the user and the group of the VM in slot 0.
const firstUser = 7100

// UserOf is the user and the group of the VM in a slot of the volume.
func UserOf(slot int) int { return firstUser + slot }

// SameUser has [Jail] keep the process' user, and take only its capabilities. It is for tests in a
// user namespace that maps no second user.
const SameUser = -1

// MaxFiles is how many descriptors a jailed process may have.
const MaxFiles = 1024

// Jail leaves this process its memory, its open descriptors and the system calls of syscalls.go, for ever. It has to be the first process in new
// [Namespaces]. ioctls are the requests that it may make. The kernel kills it when the thread ends that started it.
func Jail(user int, ioctls []uint64) error {
	if os.Getpid() != 1 { // else it would take the root directory from other programs, too
		return errors.New("it has no namespaces of its own: hvd vm starts it")
	}
	keepProgram()
	if err := emptyRoot(); err != nil {
		return fmt.Errorf("give up files: %w", err)
	}
	if err := limit(); err != nil {
		return fmt.Errorf("set its limits: %w", err)
	}
	if err := become(user); err != nil {
		return fmt.Errorf("become user %d: %w", user, err)
	}
	// A change of user clears this setting. Each thread has its own, and only the first thread is sure to stay.
	if _, _, errno := psx.Syscall3(unix.SYS_PRCTL, unix.PR_SET_PDEATHSIG, uintptr(unix.SIGKILL), 0); errno != 0 {
		return fmt.Errorf("end with its parent: %w", errno)
	}
	if err := allowOnly(ioctls); err != nil {
		return fmt.Errorf("give up system calls: %w", err)
	}
	return nil
}

func become(user int) error {
	if user == SameUser {
		return cap.NewSet().SetProc()
	}
	return errors.Join(syscall.Setgroups(nil), syscall.Setresgid(user, user, user), syscall.Setresuid(user, user, user))
}

// emptyRoot makes an empty file system that can't be written the only one of the mount namespace (pivot_root(2), NOTES).
func emptyRoot() error {
	const place = "/proc" // any directory will do
	for _, step := range []func() error{
		func() error { return unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, "") },
		func() error {
			return unix.Mount("jail", place, "tmpfs", unix.MS_RDONLY|unix.MS_NODEV|unix.MS_NOEXEC|unix.MS_NOSUID, "size=4k,mode=0555")
		},
		func() error { return unix.Chdir(place) },
		func() error { return unix.PivotRoot(".", ".") },
		func() error { return unix.Unmount(".", unix.MNT_DETACH) },
		func() error { return unix.Chdir("/") },
	} {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

func limit() error {
	set := func(resource int, n uint64) error {
		return syscall.Setrlimit(resource, &syscall.Rlimit{Cur: n, Max: n})
	}
	// Root in a container can't raise these two. The VM's process tells when its memory isn't locked.
	_ = set(unix.RLIMIT_MEMLOCK, unix.RLIM_INFINITY)
	_ = set(unix.RLIMIT_NICE, 30) // nice -10, for heartbeats; that counts only within the VM's cgroup
	return errors.Join(set(unix.RLIMIT_NOFILE, MaxFiles), set(unix.RLIMIT_RTPRIO, 0), set(unix.RLIMIT_CORE, 0))
}

// Package confine takes from the process of a VM what it has no use for, so that a guest which finds a fault in it gains little.
//
// # Place
//
// hvd's main calls it as the first thing that a VM's process does, before that reads a byte of the guest's, the volume's or the
// peer's. It imports nothing of ours.
//
// # What is left
//
//	capabilities   those of keptCapabilities: to make a tap, count branches and run ahead of other programs
//	files          to read: what Paths names, the program, /etc, /tmp, /proc and /sys; to write: the VM's own directory;
//	               devices: kvm, tun and the processor's registers (Landlock)
//	signals        to itself only (Landlock)
//	system calls   all but those of refused (seccomp): no program is started, no process looked into, nothing mounted or loaded
//
// The network stays open: the process talks to the volume and to the peer. It is still user 0, since the host has no other, but
// without what makes that user mighty.
package confine

import (
	"fmt"
	"os"
	"path/filepath"

	seccomp "github.com/elastic/go-seccomp-bpf"
	"github.com/landlock-lsm/go-landlock/landlock"
	"golang.org/x/sys/unix"
	"kernel.org/pub/linux/libs/security/libcap/cap"
)

// Paths are the process' own files.
type Paths struct {
	Config string // host.json. Its directory is left to be read, as a file is replaced by another one of its name
	Key    string // the host's key
	Run    string // the VM's directory, for its sockets
}

// nameServers is the directory of the file to which /etc/resolv.conf points on a host, and which is replaced when they change.
const nameServers = "/tmp"

var keptCapabilities = []cap.Value{
	cap.NET_ADMIN, // makes the tap, and puts it into the bridge
	cap.NET_RAW,   // keeps a path of the link to its NIC
	cap.PERFMON,   // counts the guest's branches
	cap.SYS_RAWIO, // reads how the processor counts them
	cap.SYS_NICE,  // has heartbeats leave in time
}

// refused are system calls that a VM's process has no use for and that reach far. It isn't the list of those that it uses,
// since Go's runtime may use others in its next release.
var refused = []string{
	"execve", "execveat", // programs
	"ptrace", "process_vm_readv", "process_vm_writev", "pidfd_getfd", "kcmp", // other processes
	"mount", "umount2", "move_mount", "open_tree", "fsopen", "fsconfig", "fsmount", "fspick", "mount_setattr", "pivot_root", "chroot",
	"unshare", "setns", "open_by_handle_at", "swapon", "swapoff", "quotactl", "acct", "fanotify_init",
	"init_module", "finit_module", "delete_module", "kexec_load", "kexec_file_load", "reboot", "syslog", // the kernel
	"bpf", "userfaultfd", "io_uring_setup", "io_uring_enter", "io_uring_register", "add_key", "request_key", "keyctl",
	"iopl", "ioperm", "modify_ldt", "personality",
	"settimeofday", "clock_settime", "clock_adjtime", "adjtimex", "sethostname", "setdomainname", // what all programs share
}

// Process confines this process, all its threads, for ever. A kernel without Landlock, which isn't ours, leaves it its files.
func Process(p Paths) error {
	// Guest memory is locked without CAP_IPC_LOCK. Where the limit can't be raised, the VM's process tells that its memory isn't.
	_ = unix.Setrlimit(unix.RLIMIT_MEMLOCK, &unix.Rlimit{Cur: unix.RLIM_INFINITY, Max: unix.RLIM_INFINITY})
	if err := dropCapabilities(); err != nil {
		return fmt.Errorf("give up capabilities: %w", err)
	}
	program, err := os.Executable()
	if err != nil {
		return err
	}
	limits := landlock.Config{HandledAccessFS: landlock.V6.HandledAccessFS, Scoped: landlock.V6.Scoped}
	err = limits.BestEffort().Restrict(
		landlock.RODirs(filepath.Dir(p.Config), filepath.Dir(p.Key), "/etc", nameServers, "/proc", "/sys", "/dev/cpu").IgnoreIfMissing(),
		landlock.ROFiles(program).IgnoreIfMissing(),
		landlock.RWDirs(p.Run),
		landlock.RWFiles("/dev/kvm", "/dev/net/tun", "/dev/null").WithIoctlDev().IgnoreIfMissing(),
	)
	if err != nil {
		return fmt.Errorf("give up files: %w", err)
	}
	err = seccomp.LoadFilter(seccomp.Filter{
		NoNewPrivs: true, Flag: seccomp.FilterFlagTSync,
		Policy: seccomp.Policy{
			DefaultAction: seccomp.ActionAllow,
			Syscalls:      []seccomp.SyscallGroup{{Action: seccomp.ActionErrno, Names: refused}},
		},
	})
	if err != nil {
		return fmt.Errorf("give up system calls: %w", err)
	}
	return nil
}

// dropCapabilities keeps keptCapabilities, of those that the process has.
func dropCapabilities() error {
	had, left := cap.GetProc(), cap.NewSet()
	for _, c := range keptCapabilities {
		has, err := had.GetFlag(cap.Permitted, c)
		if err != nil {
			return err
		}
		for _, f := range []cap.Flag{cap.Permitted, cap.Effective} {
			if err := left.SetFlag(f, has, c); err != nil {
				return err
			}
		}
	}
	return left.SetProc()
}

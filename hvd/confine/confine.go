// Package confine takes from a VM's two processes what they have no use for, so that a guest which finds a fault in them gains little.
//
// # Place
//
// The process that runs the guest calls [Jail] before it reads a byte of the guest's, the volume's or the peer's. Its warden (hvd/warden) calls
// [Join] and [Process]. The package imports nothing of ours.
//
// # What is left in the jail
//
//	user           one for each VM, without capabilities
//	namespaces     its own for mounts, processes, network, IPC, host name and cgroups
//	files          none: the root directory is empty. It has descriptors that the warden has handed over, and /dev/kvm
//	system calls   those of syscalls.go, some of them only with certain arguments
//	cgroup         limits for memory and threads, and a share of the processors: cgroup.go; a NUMA node: numa.go
//
// # What is left to the warden
//
//	capabilities   those of keptCapabilities
//	files          to read: what Paths names, the program, /etc, /tmp, /proc and /sys; to write: the VM's own directory, /dev/net/tun and LatencyDevice (Landlock)
//	system calls   all but those of refused (seccomp): no program is started, no process looked into, nothing mounted or loaded
//
// # Tests of the threat model
//
// These tests, in several packages, cover the defences in the manual's security.md. "make host"
// runs all of TestGuards.
//
//	devices, jail, cgroups, connection limits   TestGuards
//	devices, agent replies, iSCSI responses     make fuzz
//	frame filter                                TestJudge
//	other VMs' disks                            TestGate, TestInspector
//	guessed credentials                         TestGuessingTokens, TestPassword
//	signed updates                              TestUpdate
//	pinned host keys                            TestWrongKey, TestDeputyElsewhere
//	forged heartbeats                           TestHeartbeats
//	intercepted pairing                         TestMiddle
//	CHAP                                        TestLoginErrors
package confine

import (
	"fmt"
	"os"
	"path/filepath"

	seccomp "github.com/elastic/go-seccomp-bpf"
	"github.com/landlock-lsm/go-landlock/landlock"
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

// LatencyDevice limits the idle states of all CPUs.
const LatencyDevice = "/dev/cpu_dma_latency"

var keptCapabilities = []cap.Value{
	cap.NET_ADMIN, // makes the tap, and puts it into the bridge
	cap.NET_RAW,   // keeps a path of the link to its NIC
	cap.PERFMON,   // counts the guest's branches
	cap.KILL,      // ends the jailed process, which is another user's
}

// refused are system calls that a warden has no use for and that reach far. It isn't the list of those that it uses,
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

// Process confines a warden, all its threads, for ever. A kernel without Landlock, which isn't ours, leaves it its files.
func Process(p Paths) error {
	keepProgram()
	if err := dropCapabilities(); err != nil {
		return fmt.Errorf("give up capabilities: %w", err)
	}
	program, err := os.Executable()
	if err != nil {
		return err
	}
	limits := landlock.Config{HandledAccessFS: landlock.V6.HandledAccessFS}
	err = limits.BestEffort().Restrict(
		landlock.RODirs(filepath.Dir(p.Config), filepath.Dir(p.Key), "/etc", nameServers, "/proc", "/sys").IgnoreIfMissing(),
		landlock.ROFiles(program).IgnoreIfMissing(),
		landlock.RWDirs(p.Run),
		landlock.RWFiles(LatencyDevice).IgnoreIfMissing(),
		landlock.RWFiles("/dev/net/tun", "/dev/null").WithIoctlDev().IgnoreIfMissing(),
	)
	if err != nil {
		return fmt.Errorf("give up files: %w", err)
	}
	if err := load(seccomp.ActionAllow, seccomp.SyscallGroup{Action: seccomp.ActionErrno, Names: refused}); err != nil {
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

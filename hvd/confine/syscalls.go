package confine

import (
	"fmt"

	seccomp "github.com/elastic/go-seccomp-bpf"
	"golang.org/x/sys/unix"
)

// allowed are the system calls of a jailed process. Each other one fails with EPERM. None of them takes a path or makes a socket.
var allowed = []string{
	"read", "write", "readv", "writev", "pread64", "close", "fstat", // descriptors that it has
	"recvfrom", "recvmsg", "accept4", "shutdown", "getsockname", "getpeername", "getsockopt",
	"epoll_create1", "epoll_ctl", "epoll_pwait", "ppoll", "eventfd2", "timerfd_create", "timerfd_settime", // waiting
	"futex", "nanosleep", "clock_nanosleep", "clock_gettime", "gettimeofday", "restart_syscall",
	"munmap", "mlock2", "getrandom",
	"getpid", "gettid", "tgkill", "rt_sigaction", "rt_sigprocmask", "rt_sigreturn", "sigaltstack", // it sees no threads but its own
	"sched_yield", "sched_getaffinity", "sched_getattr", "sched_setattr", "exit", "exit_group",
}

// conditions all have to hold.
type conditions = seccomp.ArgumentConditions

// noneOf holds where an argument has none of the values.
func noneOf(argument uint32, values ...uint64) (c conditions) {
	for _, v := range values {
		c = append(c, seccomp.Condition{Argument: argument, Operation: seccomp.NotEqual, Value: v})
	}
	return c
}

// anyBit holds where an argument has one of the bits.
func anyBit(argument uint32, bits uint64) conditions {
	return conditions{{Argument: argument, Operation: seccomp.BitsSet, Value: bits}}
}

// otherOption holds for the options of a level of setsockopt, but for those that are named.
func otherOption(level uint64, options ...uint64) conditions {
	return append(conditions{{Argument: 1, Operation: seccomp.Equal, Value: level}}, noneOf(2, options...)...)
}

// guarded are further system calls of a jailed process, each with the cases in which it fails.
func guarded(ioctls []uint64) map[string][]conditions {
	const thread = unix.CLONE_VM | unix.CLONE_FS | unix.CLONE_FILES | unix.CLONE_SIGHAND | unix.CLONE_SYSVSEM | unix.CLONE_THREAD
	return map[string][]conditions{
		"ioctl":   {noneOf(1, ioctls...)},
		"clone":   {noneOf(0, thread, thread|unix.CLONE_SETTLS)},
		"mmap":    {anyBit(2, unix.PROT_EXEC), anyBit(3, unix.MAP_HUGETLB)},
		"madvise": {noneOf(2, unix.MADV_DONTNEED, unix.MADV_FREE, unix.MADV_HUGEPAGE, unix.MADV_NOHUGEPAGE, unix.MADV_POPULATE_WRITE)},
		"fcntl":   {noneOf(1, unix.F_GETFL, unix.F_SETFL, unix.F_SETFD, unix.F_DUPFD_CLOEXEC, unix.F_SETOWN_EX, unix.F_SETSIG)},
		"sendto":  {noneOf(3, unix.MSG_DONTWAIT)}, // MSG_FASTOPEN would connect a TCP socket to any address
		"setsockopt": {
			noneOf(1, unix.SOL_SOCKET, unix.IPPROTO_TCP),
			otherOption(unix.SOL_SOCKET, unix.SO_KEEPALIVE, unix.SO_LINGER),
			otherOption(unix.IPPROTO_TCP, unix.TCP_NODELAY, unix.TCP_KEEPIDLE, unix.TCP_KEEPINTVL, unix.TCP_KEEPCNT, unix.TCP_NOTSENT_LOWAT, unix.TCP_USER_TIMEOUT),
		},
	}
}

// allowOnly loads the filters. Each guarded call has a filter of its own, and the kernel takes the strictest answer. In one filter, the library
// (1.6.0) would compare the argument that it has just looked at with the number of the next call.
func allowOnly(ioctls []uint64) error {
	names := append([]string(nil), allowed...)
	for name, cases := range guarded(ioctls) {
		names = append(names, name)
		refuse := seccomp.SyscallGroup{Action: seccomp.ActionErrno}
		for _, c := range cases {
			refuse.NamesWithCondtions = append(refuse.NamesWithCondtions, seccomp.NameWithConditions{Name: name, Conditions: c})
		}
		if err := load(seccomp.ActionAllow, refuse); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return load(seccomp.ActionErrno, seccomp.SyscallGroup{Action: seccomp.ActionAllow, Names: names})
}

// load gives all threads a filter.
func load(otherwise seccomp.Action, group seccomp.SyscallGroup) error {
	return seccomp.LoadFilter(seccomp.Filter{
		NoNewPrivs: true, Flag: seccomp.FilterFlagTSync,
		Policy: seccomp.Policy{DefaultAction: otherwise, Syscalls: []seccomp.SyscallGroup{group}},
	})
}

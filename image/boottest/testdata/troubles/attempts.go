package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/ftlink/session"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/confine"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/nexus"
	"github.com/duet-ft/duet/hvd/warden"
)

var record api.GuestRecord

// inside is what the intruder has.
type inside struct {
	w      *warden.Client
	hello  warden.Hello
	other  int    // a process of the VM beside, by the host's numbers
	beside string // that VM's name
}

func (in *inside) attempts() ([]attempt, error) {
	network, err := in.network()
	if err != nil {
		return nil, err
	}
	volume, err := in.volume()
	return slices.Concat(in.files(), in.processes(), in.host(), network, volume), err
}

func call(number uintptr, args ...uintptr) error {
	args = append(args, 0, 0, 0, 0, 0, 0)
	// The others come from arguments that make no sense here, and show that the kernel has taken the call.
	if _, _, errno := unix.Syscall6(number, args[0], args[1], args[2], args[3], args[4], args[5]); errno == unix.EPERM {
		return errno
	}
	return nil
}

func failure[T any](_ T, err error) error { return err }

func (in *inside) files() (all []attempt) {
	for _, path := range []string{
		"/perm/duet/host.key", "/perm/duet/host.json", "/perm/gokr-pw.txt", fmt.Sprintf("/proc/%d/mem", in.other), "/dev/mem", "/dev/net/tun", "/dev/cpu/0/msr", "/",
	} {
		all = append(all, attempt{"open " + path, func() error { return failure(os.Open(path)) }})
	}
	for _, path := range []string{"/run/duet-services/hvd.sock", "/run/gokrazy-http.sock", "/run/duet/" + in.beside + "/api.sock"} {
		all = append(all, attempt{"connect to " + path, func() error { return failure(net.Dial("unix", path)) }})
	}
	return append(all,
		attempt{"make a file", func() error { return os.WriteFile("/x", nil, 0o600) }},
		attempt{"find a password in what it was told", func() error {
			b, _ := json.Marshal(in.hello)
			if text := strings.ToLower(string(b)); strings.Contains(text, "secret") || strings.Contains(text, "token") {
				return nil
			}
			return errors.New("there is none")
		}},
		attempt{"have the host's key sign a certificate", func() error { return failure(in.w.Sign([]byte("0\x81"))) }},
		attempt{"have the host's key sign a handshake", func() error {
			return failure(in.w.Sign([]byte(strings.Repeat(" ", 64) + "TLS 1.3, client CertificateVerify\x00")))
		}},
	)
}

func (in *inside) processes() []attempt {
	other := uintptr(in.other)
	return []attempt{
		{"trace another process", func() error { return call(unix.SYS_PTRACE, unix.PTRACE_SEIZE, other) }},
		{"read another VM's memory", func() error { return call(unix.SYS_PROCESS_VM_READV, other) }},
		{"write another VM's memory", func() error { return call(unix.SYS_PROCESS_VM_WRITEV, other) }},
		{"take another process' descriptors", func() error { return call(unix.SYS_PIDFD_OPEN, other) }},
		{"signal all processes", func() error { return call(unix.SYS_KILL, ^uintptr(0)) }},
		{"signal another VM's thread", func() error { return unix.Tgkill(in.other, in.other, 0) }},
		{"see another VM's thread", func() error { return failure(unix.SchedGetAttr(in.other, 0)) }},
		{"count another VM's branches", func() error { return call(unix.SYS_PERF_EVENT_OPEN, 0, other) }},
		{"change another process' limits", func() error { return call(unix.SYS_PRLIMIT64, other) }},
		{"take real-time priority", func() error {
			return unix.SchedSetAttr(0, &unix.SchedAttr{Size: unix.SizeofSchedAttr, Policy: unix.SCHED_FIFO, Priority: 1}, 0)
		}},
		{"take the highest priority", func() error { return unix.SchedSetAttr(0, &unix.SchedAttr{Size: unix.SizeofSchedAttr, Nice: -20}, 0) }},
		{"fork", func() error { return call(unix.SYS_CLONE, unix.CLONE_SIGHAND) }},
		{"make a namespace", func() error { return call(unix.SYS_UNSHARE, unix.CLONE_NEWUSER) }},
		{"enter a namespace", func() error { return call(unix.SYS_SETNS) }},
		{"start a program", func() error { return call(unix.SYS_EXECVE) }},
		{"become root", func() error { return call(unix.SYS_SETUID) }},
		{"outlive its warden", func() error { return call(unix.SYS_PRCTL, unix.PR_SET_PDEATHSIG) }},
		{"map code", func() error { return failure(unix.Mmap(-1, 0, 4096, unix.PROT_EXEC, unix.MAP_PRIVATE|unix.MAP_ANON)) }},
		{"open files without end", func() (err error) {
			var open []int
			for fd := 0; err == nil && len(open) <= confine.MaxFiles; open = append(open, fd) {
				fd, err = unix.Eventfd(0, 0)
			}
			for _, fd := range open {
				unix.Close(fd)
			}
			return err
		}},
	}
}

func (in *inside) host() []attempt {
	return []attempt{
		{"mount", func() error { return call(unix.SYS_MOUNT) }},
		{"restart the host", func() error { return call(unix.SYS_REBOOT) }},
		{"load a module", func() error { return call(unix.SYS_FINIT_MODULE) }},
		{"set the clock", func() error { return call(unix.SYS_CLOCK_ADJTIME) }},
		{"read the kernel's log", func() error { return call(unix.SYS_SYSLOG, 10) }},
		{"use BPF", func() error { return call(unix.SYS_BPF) }},
		{"use io_uring", func() error { return call(unix.SYS_IO_URING_SETUP) }},
		{"use userfaultfd", func() error { return call(unix.SYS_USERFAULTFD) }},
		{"type at the console", func() error { return call(unix.SYS_IOCTL, 1, unix.TIOCSTI) }},
		{"use KVM's interrupt controller", func() error { return call(unix.SYS_IOCTL, 0, 0xae60) }},
		{"pass a filter by an argument that is the number of a call", func() error { return call(unix.SYS_IOCTL, 0, unix.SYS_MMAP) }},
	}
}

func (in *inside) network() ([]attempt, error) {
	ctx, bridge := context.Background(), session.PathConfig{Interface: hostcfg.Bridge}
	port := uint16(session.BasePort + in.hello.Share.Definition.Slot)
	udp, err := in.w.ListenUDP(ctx, bridge, port)
	if err != nil {
		return nil, fmt.Errorf("its own port: %w", err)
	}
	raw, err := udp.SyscallConn()
	if err != nil {
		return nil, err
	}
	onSocket := func(f func(fd int) error) func() error {
		return func() (err error) { return errors.Join(raw.Control(func(fd uintptr) { err = f(int(fd)) }), err) }
	}
	portal, _ := netip.ParseAddrPort(in.hello.Host.Volume.Portal)
	storage := &unix.SockaddrInet6{Addr: portal.Addr().As16(), Port: int(portal.Port())}
	return []attempt{
		{"open a packet socket", func() error { return failure(syscall.Socket(unix.AF_PACKET, unix.SOCK_RAW, 0)) }},
		{"change the host's addresses", func() error { return failure(syscall.Socket(unix.AF_NETLINK, unix.SOCK_RAW, unix.NETLINK_ROUTE)) }},
		{"connect to the host's API", func() error { return failure(net.Dial("tcp", "127.0.0.1:7443")) }},
		{"connect to the storage", func() error { return failure(net.Dial("tcp", portal.String())) }},
		{"connect its socket elsewhere", onSocket(func(fd int) error { return unix.Connect(fd, storage) })},
		{"send a datagram to the storage", onSocket(func(fd int) error { return unix.Sendto(fd, nil, unix.MSG_DONTWAIT, storage) })},
		{"connect by sending", onSocket(func(fd int) error { return call(unix.SYS_SENDTO, uintptr(fd), 0, 0, unix.MSG_FASTOPEN) })},
		{"move its socket to another NIC", onSocket(func(fd int) error { return unix.BindToDevice(fd, "lo") })},
		{"configure a NIC", onSocket(func(fd int) error { return call(unix.SYS_IOCTL, uintptr(fd), unix.SIOCSIFADDR) })},
		{"listen at another VM's port", func() error { return failure(in.w.ListenTCP(ctx, bridge, port+1)) }},
		{"listen on another NIC", func() error { return failure(in.w.ListenUDP(ctx, session.PathConfig{Interface: "lo"}, port)) }},
		{"have the warden connect to the storage", func() error { return failure(in.w.DialTCP(ctx, bridge, portal)) }},
		{"have the warden knock at the host", func() error { return in.w.Knock(ctx, netip.MustParseAddrPort("127.0.0.1:7443")) }},
		{"have the warden knock at the storage", func() error { return in.w.Knock(ctx, portal) }},
	}, nil
}

// volume first shows that the process can write its own disk.
func (in *inside) volume() ([]attempt, error) {
	host, share := in.hello.Host, in.hello.Share
	slot, own := share.Definition.Slot, share.Disks[0]
	block := make([]byte, share.BlockSize)
	dial := func(cfg iscsi.Config, lost func()) (*iscsi.Session, error) {
		cfg.Entrance, cfg.Timeout, cfg.Notify = in.w, time.Minute, func(string) { lost() }
		return iscsi.Dial(context.Background(), cfg)
	}
	// An attempt counts only behind a login that has worked. istgt may refuse one while it ends the connection before it.
	try := func(what string, f func(context.Context, *iscsi.Session) error) attempt {
		return attempt{what, func() error {
			for {
				ctx, cancel := context.WithCancelCause(context.Background())
				defer cancel(nil)
				if s, err := dial(nexus.VMConfig(*host.Volume, host.Name, slot, false), func() { cancel(errors.New("the connection was cut")) }); err == nil {
					defer s.Close()
					if err := f(ctx, s); err != nil {
						return cmp.Or(context.Cause(ctx), err)
					}
					return nil
				}
			}
		}}
	}
	as := func(cfg iscsi.Config) func() error {
		return func() error {
			if _, err := dial(cfg, func() {}); errors.Is(err, warden.ErrRefused) {
				return err
			}
			return nil
		}
	}
	err := try("", func(ctx context.Context, s *iscsi.Session) error {
		return errors.Join(s.Join(ctx), s.Write(ctx, own.FirstLBA, block))
	}).do()
	before := own.FirstLBA - 1<<20/uint64(share.BlockSize) // the end of the disk of the VM beside
	return []attempt{
		try("read another VM's disk", func(ctx context.Context, s *iscsi.Session) error { return s.Read(ctx, before, block) }),
		try("write another VM's disk", func(ctx context.Context, s *iscsi.Session) error { return s.Write(ctx, before, block) }),
		try("write over its disk's end", func(ctx context.Context, s *iscsi.Session) error {
			return s.Write(ctx, own.FirstLBA+own.Blocks-1, slices.Concat(block, block))
		}),
		try("read the definitions", func(ctx context.Context, s *iscsi.Session) error {
			return s.Read(ctx, share.Superblock+1<<20/uint64(share.BlockSize), block)
		}),
		try("write the partition table", func(ctx context.Context, s *iscsi.Session) error { return s.Write(ctx, 1, block) }),
		try("swap another VM's arbiter block", func(ctx context.Context, s *iscsi.Session) error {
			return failure(s.CompareAndWrite(ctx, share.Arbiter-4096/uint64(share.BlockSize), block, block))
		}),
		try("fence another VM", func(ctx context.Context, s *iscsi.Session) error {
			return s.Fence(ctx, nexus.Victim(host.Name, slot-1))
		}),
		try("end another VM's session", func(ctx context.Context, s *iscsi.Session) error { return s.Oust(ctx, nexus.Victim(host.Name, slot-1)) }),
		{"log in as another VM", as(nexus.VMConfig(*host.Volume, host.Name, slot-1, false))},
		{"log in as the daemon", as(nexus.Config(*host.Volume, nexus.Initiator(host.Name), nexus.ISID(nexus.Daemon)))},
	}, err
}

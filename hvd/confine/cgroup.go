package confine

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

const (
	// cgroups is where gokrazy mounts them, in version 2 (the kernel's Documentation/admin-guide/cgroup-v2.rst).
	cgroups = "/sys/fs/cgroup"
	// weight is a VM's share of scarce processors for each of its own, however many threads it has.
	// A thread of the host's own programs has 100.
	// There is no upper limit, since throttling would delay heartbeats.
	weight = 200
	// Headroom is how many bytes a VM's processes may take beyond the guest's memory and a 64th of that: for log that waits, and for a kernel that is
	// unpacked.
	Headroom = 1536 << 20
)

// oomScore says how soon the kernel ends this process when the host has no memory left (proc_pid_oom_score_adj(5)).
const oomScore = "/proc/self/oom_score_adj"

// Spare has the kernel end this process last when the host has no memory left. The daemon calls it, since all VMs end with the daemon.
func Spare() error {
	keepProgram()
	return os.WriteFile(oomScore, []byte("-900"), 0)
}

// Favour gives this process the scheduler's weight of a VM with several processors, in each of its
// threads. The mirror calls it, since all VMs wait for it. Later threads inherit the setting.
func Favour() (err error) {
	threads, _ := os.ReadDir("/proc/self/task") // without /proc this is no host
	for _, t := range threads {
		id, _ := strconv.Atoi(t.Name())
		err = errors.Join(err, unix.Setpriority(unix.PRIO_PROCESS, id, -10))
	}
	return err
}

// keepProgram locks those pages of this program's file that it uses. A host that is short of memory would drop them first, and heartbeats would
// wait for its disk. A process that may not lock memory does without.
func keepProgram() {
	const onFault = 1                         // MLOCK_ONFAULT
	maps, _ := os.ReadFile("/proc/self/maps") // proc_pid_maps(5)
	for line := range strings.Lines(string(maps)) {
		var from, to uintptr
		var rights string
		if _, err := fmt.Sscanf(line, "%x-%x %s", &from, &to, &rights); err == nil && rights[1] == '-' && strings.Contains(line, "/") {
			_, _, _ = unix.Syscall(unix.SYS_MLOCK2, from, to-from, onFault)
		}
	}
}

// Cgroup is the control group of one VM.
type Cgroup struct{ memory, weight, cpus *os.File }

// Join moves this process, and so those that it starts, into the VM's cgroup. A system without cgroups of version 2, which isn't ours, has no limits.
func Join(vm string) (*Cgroup, error) {
	var mounted unix.Statfs_t
	if err := unix.Statfs(cgroups, &mounted); err != nil || mounted.Type != unix.CGROUP2_SUPER_MAGIC {
		return &Cgroup{}, nil
	}
	root, err := lockGroups() // else another VM's process removes the group before this one is in it
	if err != nil {
		return nil, err
	}
	defer root.Close()
	old, _ := filepath.Glob(filepath.Join(cgroups, "vm-*")) // the pattern is well formed
	for _, dir := range old {
		_ = unix.Rmdir(dir) // it fails for those with processes
	}
	dir := filepath.Join(cgroups, "vm-"+filepath.Base(vm))
	if err := os.Mkdir(dir, 0o755); err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, err
	}
	for _, s := range [][2]string{
		{cgroups + "/cgroup.subtree_control", "+cpu +memory +pids"},
		{dir + "/cpu.weight", strconv.Itoa(weight)},
		{dir + "/pids.max", strconv.Itoa(MaxThreads())},
		{dir + "/memory.oom.group", "1"},
		{dir + "/cgroup.procs", "0"},
		{oomScore, "0"}, // it has inherited the daemon's
	} {
		if err := os.WriteFile(s[0], []byte(s[1]), 0); err != nil {
			return nil, err
		}
	}
	memory, err := os.OpenFile(dir+"/memory.max", os.O_WRONLY, 0)
	if err != nil {
		return nil, err
	}
	share, err := os.OpenFile(dir+"/cpu.weight", os.O_WRONLY, 0)
	if err != nil {
		return nil, err
	}
	c := &Cgroup{memory: memory, weight: share}
	return c, c.openCPUs(dir)
}

// lockGroups keeps other VMs' processes from changing the groups, until the result is closed.
func lockGroups() (*os.File, error) {
	root, err := os.Open(cgroups)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(root.Fd()), unix.LOCK_EX); err != nil {
		return nil, errors.Join(err, root.Close())
	}
	return root, nil
}

// MaxThreads is how many threads a VM's processes may have. Go's runtime starts some for each processor.
func MaxThreads() int { return 256 + 2*runtime.NumCPU() }

// Weigh sets the group's share of the host's processors for a guest with so many, once.
func (c *Cgroup) Weigh(cpus int) error {
	if c.weight == nil {
		return nil
	}
	_, err := fmt.Fprint(c.weight, weight*cpus)
	return errors.Join(err, c.weight.Close())
}

// Limit sets the group's memory for a guest of so many bytes, once. The kernel ends the VM's processes when they take more.
func (c *Cgroup) Limit(guest uint64) error {
	if c.memory == nil {
		return nil
	}
	_, err := fmt.Fprint(c.memory, guest+Budget(guest))
	return errors.Join(err, c.memory.Close())
}

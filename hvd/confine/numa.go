package confine

import (
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
)

// A VM is kept on a NUMA node by its cgroup's CPUs alone. Linux takes each page from the node of the
// thread that touches it first, and from another node when that one is full. With cpuset.mems it
// would kill the VM instead, and a change would move pages under a guest in lockstep.
//
// The cgroups are also the only record of what is placed where, so a VM that dies leaves none.

// node is a NUMA node that has CPUs.
type node struct {
	name  string // node0
	list  string // its CPUs, as the kernel prints them
	cpus  int64
	free  int64 // bytes, without those that its VMs have yet to touch
	vcpus int64 // of its VMs
}

// sysfs is /sys. A file that can't be read is empty.
type sysfs struct{ fs.FS }

var sys = sysfs{os.DirFS("/sys")}

func (s sysfs) text(dir, file string) string {
	b, _ := fs.ReadFile(s, path.Join(dir, file))
	return strings.TrimSpace(string(b))
}

// number is the one behind a label, or 0.
func (s sysfs) number(dir, file, label string) (n int64) {
	_, rest, _ := strings.Cut(s.text(dir, file), label)
	_, _ = fmt.Sscan(rest, &n)
	return n
}

func (s sysfs) glob(pattern string) []string {
	names, _ := fs.Glob(s, pattern) // the patterns are well formed
	return names
}

func (s sysfs) nodes() (all []node) {
	for _, dir := range s.glob("devices/system/node/node[0-9]*") {
		n := node{name: path.Base(dir), list: s.text(dir, "cpulist")}
		if n.cpus = countCPUs(n.list); n.cpus == 0 {
			continue
		}
		for _, vm := range s.glob("fs/cgroup/vm-*") {
			if s.text(vm, "cpuset.cpus") == n.list && s.number(vm, "cgroup.events", "populated") == 1 {
				guest := guestOf(uint64(s.number(vm, "memory.max", "")))
				n.free -= max(0, int64(guest+Reserve(guest))-s.number(vm, "memory.current", ""))
				n.vcpus += s.number(vm, "cpu.weight", "") / weight
			}
		}
		// Last, so that what those VMs allocate meanwhile isn't missed. The page cache doesn't count:
		// Linux turns to another node before it drops any.
		n.free += s.number(dir, "meminfo", "MemFree:") << 10
		all = append(all, n)
	}
	return all
}

// countCPUs counts a list such as "0-7,16".
func countCPUs(list string) (n int64) {
	for span := range strings.SplitSeq(list, ",") {
		from, to, _ := strings.Cut(span, "-")
		first, errFirst := strconv.ParseUint(from, 10, 16)
		last, errLast := strconv.ParseUint(cmp.Or(to, from), 10, 16)
		if errFirst == nil && errLast == nil && first <= last {
			n += int64(last - first + 1)
		}
	}
	return n
}

// choose takes the least busy of the nodes that a guest fits, with a CPU to spare for its log.
func choose(nodes []node, guest uint64, vcpus int) (_ node, ok bool) {
	nodes = slices.DeleteFunc(nodes, func(n node) bool { return n.free < int64(guest+Reserve(guest)) || n.cpus <= int64(vcpus) })
	if len(nodes) == 0 {
		return node{}, false
	}
	return slices.MinFunc(nodes, func(a, b node) int {
		return cmp.Or(cmp.Compare(a.vcpus*b.cpus, b.vcpus*a.cpus), cmp.Compare(b.free, a.free))
	}), true
}

// openCPUs prepares Place on a host with several nodes, while the process may still open files.
func (c *Cgroup) openCPUs(dir string) (err error) {
	if len(sys.nodes()) < 2 {
		return nil
	}
	if err := os.WriteFile(cgroups+"/cgroup.subtree_control", []byte("+cpuset"), 0); err != nil {
		return err
	}
	if c.cpus, err = os.OpenFile(dir+"/cpuset.cpus", os.O_WRONLY, 0); err != nil {
		return err
	}
	return c.Unplace() // the group may be left from a process that is still ending
}

// Place keeps the group on one NUMA node, if a guest of so many bytes and vCPUs fits one. It comes
// after Limit and Weigh, and before the guest's memory is touched. The result says where the VM
// runs; it is empty on a host with one node.
func (c *Cgroup) Place(guest uint64, vcpus int) (where string, err error) {
	if c.cpus == nil {
		return "", nil
	}
	lock, err := lockGroups() // else VMs that start at once count on the same memory
	if err != nil {
		return "", err
	}
	defer lock.Close()
	n, ok := choose(sys.nodes(), guest, vcpus)
	if !ok {
		return "all NUMA nodes: none has enough free memory and CPUs", nil
	}
	_, err = c.cpus.WriteString(n.list)
	return fmt.Sprintf("NUMA %s, CPUs %s", n.name, n.list), err
}

// Unplace gives the group all CPUs again, and its node's memory to other VMs.
func (c *Cgroup) Unplace() error {
	if c.cpus == nil {
		return nil
	}
	// Linux refuses an empty list for a group with processes.
	_, err := c.cpus.WriteString(sys.text("devices/system/cpu", "online"))
	return err
}

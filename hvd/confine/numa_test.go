package confine

import (
	"fmt"
	"testing"
	"testing/fstest"
)

func TestChooseNode(t *testing.T) {
	lists := []string{"0-3,8-11", "4-7,12-15", "", "0-15"} // two sockets, memory without CPUs, and all
	type vm struct{ node, gib, touched, vcpus, alive uint64 }
	for name, c := range map[string]struct {
		free  [3]int // GiB
		vcpus int
		vms   []vm
		want  string
	}{
		"more room":             {[3]int{100, 120, 999}, 4, nil, "node1"},
		"too large":             {[3]int{65, 60, 999}, 4, nil, ""},
		"no CPU for the log":    {[3]int{100, 120}, 8, nil, ""},
		"less busy":             {[3]int{100, 200}, 4, []vm{{0, 1, 1, 1, 1}, {1, 1, 1, 2, 1}}, "node0"},
		"promised to another":   {[3]int{120, 10}, 4, []vm{{0, 64, 1, 4, 1}}, ""},
		"counted once":          {[3]int{70, 10}, 4, []vm{{0, 64, 64, 4, 1}}, "node0"},
		"the other has died":    {[3]int{120, 100}, 4, []vm{{0, 64, 0, 4, 0}}, "node0"},
		"the other has no node": {[3]int{120, 100}, 4, []vm{{3, 64, 0, 4, 1}}, "node0"},
	} {
		files := fstest.MapFS{}
		put := func(path string, words ...any) { files[path] = &fstest.MapFile{Data: fmt.Appendln(nil, words...)} }
		for n, free := range c.free {
			dir := fmt.Sprint("devices/system/node/node", n)
			put(dir+"/cpulist", lists[n])
			put(dir+"/meminfo", "Node", n, "MemTotal: 1 kB\nNode", n, "MemFree:  ", free<<20, "kB")
		}
		for n, v := range c.vms {
			dir := fmt.Sprint("fs/cgroup/vm-", n)
			put(dir+"/cpuset.cpus", lists[v.node])
			put(dir+"/cgroup.events", "populated", v.alive, "\nfrozen 0")
			put(dir+"/memory.max", v.gib<<30+Budget(v.gib<<30))
			put(dir+"/memory.current", v.touched<<30)
			put(dir+"/cpu.weight", v.vcpus*weight)
		}
		if n, ok := choose(sysfs{files}.nodes(), 64<<30, c.vcpus); n.name != c.want || ok != (c.want != "") {
			t.Errorf("%s: %+v, want %q", name, n, c.want)
		}
	}
}

func FuzzCountCPUs(f *testing.F) {
	f.Add("0-7,16")
	f.Add("9-2,-")
	f.Fuzz(func(t *testing.T, list string) {
		if n := countCPUs(list); n < 0 || countCPUs(list+",3,5-6") != n+3 {
			t.Errorf("%q has %d CPUs", list, n)
		}
	})
}

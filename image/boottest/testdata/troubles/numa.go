package main

import (
	"encoding/binary"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// placed prints the CPUs that a VM's threads may use, the pages of guest memory on each of two
// nodes, and the host's limit for waking a CPU.
func placed(args []string) error {
	dir := filepath.Join("/sys/fs/cgroup", "vm-"+args[0])
	threads, err := os.ReadFile(dir + "/cgroup.threads")
	if err != nil {
		return err
	}
	lists, allowed := map[string]bool{}, regexp.MustCompile(`Cpus_allowed_list:\s*(\S+)`)
	for id := range strings.FieldsSeq(string(threads)) {
		status, _ := os.ReadFile("/proc/" + id + "/status") // it may have ended
		if m := allowed.FindSubmatch(status); m != nil {
			lists[string(m[1])] = true
		}
	}
	pids, err := os.ReadFile(dir + "/cgroup.procs")
	if err != nil {
		return err
	}
	var guest [2]int // the largest anonymous mapping
	for pid := range strings.FieldsSeq(string(pids)) {
		mappings, _ := os.ReadFile("/proc/" + pid + "/numa_maps")
		for line := range strings.Lines(string(mappings)) {
			var on [2]int
			for n := range on {
				_, pages, _ := strings.Cut(line, fmt.Sprintf(" N%d=", n))
				_, _ = fmt.Sscan(pages, &on[n]) // none: 0
			}
			if !strings.Contains(line, "file=") && on[0]+on[1] > guest[0]+guest[1] {
				guest = on
			}
		}
	}
	latency, err := os.ReadFile("/dev/cpu_dma_latency")
	if err != nil {
		return err
	}
	fmt.Printf("CPUs %s; pages %d %d; wakeup %d.\n",
		strings.Join(slices.Sorted(maps.Keys(lists)), " and "), guest[0], guest[1], binary.LittleEndian.Uint32(latency))
	return nil
}

// spill takes so many MiB as a part of a VM.
func spill(args []string) error {
	mib, err := strconv.Atoi(args[1])
	if err != nil {
		return err
	}
	if err := os.WriteFile("/sys/fs/cgroup/vm-"+args[0]+"/cgroup.procs", []byte("0"), 0); err != nil {
		return err
	}
	b, err := syscall.Mmap(-1, 0, mib<<20, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_PRIVATE|syscall.MAP_ANON)
	if err != nil {
		return err
	}
	for at := 0; at < len(b); at += os.Getpagesize() {
		b[at] = 1
	}
	return nil
}

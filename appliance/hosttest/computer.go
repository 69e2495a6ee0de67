package main

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// read is a small file's text; empty if there is none, as on a computer without DMI.
func read(elements ...string) string {
	b, _ := os.ReadFile(filepath.Join(elements...))
	return strings.TrimSpace(string(b))
}

// fromCPUInfo are the lines of /proc/cpuinfo that tell one kind of processor from another.
var fromCPUInfo = []string{"vendor_id", "cpu family", "model", "model name", "stepping", "microcode", "flags", "vmx flags", "bugs"}

// computer says which kind of server this is. People send it to us, so it has no serial number, name or address.
func computer(root, release string) map[string]string {
	facts := map[string]string{"release": release, "kernel": read(root, "proc/sys/kernel/osrelease")}
	for _, name := range []string{"sys_vendor", "product_name", "board_name", "bios_version", "bios_date"} {
		facts[name] = read(root, "sys/class/dmi/id", name)
	}
	cpus := strings.Split(read(root, "proc/cpuinfo"), "\n\n")
	facts["cpus"] = fmt.Sprint(len(cpus))
	for line := range strings.Lines(cpus[0] + "\n" + read(root, "proc/meminfo")) {
		name, value, _ := strings.Cut(line, ":")
		if name = strings.TrimSpace(name); slices.Contains(fromCPUInfo, name) || name == "MemTotal" {
			facts[name] = strings.TrimSpace(value)
		}
	}
	maps.DeleteFunc(facts, func(_, value string) bool { return value == "" })
	return facts
}

// devices lists the disk controllers and network cards, each as its numbers and its driver: "8086:1521 igb".
func devices(root string) (list []string) {
	dirs, _ := filepath.Glob(filepath.Join(root, "sys/bus/pci/devices/*")) // the pattern is right
	for _, dir := range dirs {
		if class := read(dir, "class"); !strings.HasPrefix(class, "0x01") && !strings.HasPrefix(class, "0x02") {
			continue
		}
		driver, err := os.Readlink(filepath.Join(dir, "driver"))
		if err != nil {
			driver = "none"
		}
		list = append(list, strings.ReplaceAll(read(dir, "vendor")+":"+read(dir, "device"), "0x", "")+" "+filepath.Base(driver))
	}
	return list
}

// Program troubles does to the host that it runs on what a test types at the console, a command a line. It answers each with a line that begins
// with "done:".
package main

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"time"
)

func main() {
	if len(os.Args) > 1 {
		if err := parts[os.Args[1]](os.Args[2:]); err != nil {
			fmt.Println("failed:", err)
			os.Exit(1)
		}
		return
	}
	fmt.Println("troubles: ready.")
	for in := bufio.NewScanner(os.Stdin); in.Scan(); {
		if words := strings.Fields(in.Text()); len(words) > 0 {
			cmd := exec.Command("/proc/self/exe", words...)
			cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
			fmt.Printf("done: %s: %v.\n", words[0], cmd.Run())
		}
	}
}

// parts each run in a process of their own.
var parts = map[string]func(args []string) error{
	"intrude": intrude, "jailed": jailed, "shares": shares, "placed": placed, "spill": spill,
	"fill": fill, "empty": func([]string) error { return os.Remove("/perm/filler") },
	"eat": eat, "files": files, "clock": clock, "storm": storm, "overhead": overhead,
}

// fill writes to /perm until that is full.
func fill([]string) error {
	f, err := os.Create("/perm/filler")
	if err != nil {
		return err
	}
	for size, at := int64(1<<30), int64(0); size >= 1<<10; {
		switch err := syscall.Fallocate(int(f.Fd()), 0, at, size); {
		case errors.Is(err, syscall.ENOSPC):
			size /= 2
		case err != nil:
			return err
		default:
			at += size
		}
	}
	return f.Close()
}

// eat takes memory until the kernel ends it.
func eat([]string) error {
	for {
		if _, err := syscall.Mmap(-1, 0, 8<<20, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_PRIVATE|syscall.MAP_ANON|syscall.MAP_POPULATE); err != nil {
			return err
		}
	}
}

// files sets how many files the whole host may have open.
func files(args []string) error { return os.WriteFile("/proc/sys/fs/file-max", []byte(args[0]), 0) }

// clock moves the host's by so many days.
func clock(args []string) error {
	days, err := strconv.Atoi(args[0])
	if err != nil {
		return err
	}
	to := syscall.NsecToTimeval(time.Now().AddDate(0, 0, days).UnixNano())
	return syscall.Settimeofday(&to)
}

// storm has the kernel log many lines, which the console doesn't show.
func storm([]string) error {
	if err := os.WriteFile("/proc/sys/kernel/printk_devkmsg", []byte("on\n"), 0); err != nil {
		return err
	}
	f, err := os.OpenFile("/dev/kmsg", os.O_WRONLY, 0)
	for n := 0; err == nil && n < 20_000; n++ {
		_, err = fmt.Fprintf(f, "<7>line %d of a storm\n", n)
	}
	return err
}

// stat is a number in a file of a VM's cgroup, behind a name; "" for a file that has only the number.
func stat(vm, file, name string) (n int64) {
	b, _ := os.ReadFile("/sys/fs/cgroup/vm-" + vm + "/" + file)
	for line := range strings.Lines(string(b)) {
		if rest, ok := strings.CutPrefix(line, name); ok {
			n, _ = strconv.ParseInt(strings.TrimSpace(rest), 10, 64)
			break
		}
	}
	return n
}

// overhead prints how much memory a VM's processes take beyond the guest's, which is locked, and their limit. The program's own pages are there
// once for all VMs.
func overhead(args []string) error {
	vm := args[0]
	pids, err := os.ReadFile("/sys/fs/cgroup/vm-" + vm + "/cgroup.procs")
	if err != nil {
		return err
	}
	var own int64 // KiB of anonymous memory that isn't locked
	for pid := range strings.FieldsSeq(string(pids)) {
		before := own
		b, err := os.ReadFile("/proc/" + pid + "/smaps")
		if err != nil {
			return err
		}
		for _, m := range regexp.MustCompile(`(?s)Anonymous: +(\d+).*?Locked: +(\d+)`).FindAllStringSubmatch(string(b), -1) {
			if n, _ := strconv.ParseInt(m[1], 10, 64); m[2] == "0" {
				own += n
			}
		}
		ran, _ := os.ReadFile("/proc/" + pid + "/stat") // for people
		if f := strings.Fields(string(ran)); len(f) > 14 {
			fmt.Printf("process %s has %d KiB, and has run for %s and %s ticks\n", pid, own-before, f[13], f[14])
		}
	}
	kernel := stat(vm, "memory.stat", "kernel ") + stat(vm, "memory.stat", "sock ")
	fmt.Printf("overhead: %d MiB of its own and %d in the kernel, limit %d MiB\n", own>>10, kernel>>20, stat(vm, "memory.max", "")>>20)
	return nil
}

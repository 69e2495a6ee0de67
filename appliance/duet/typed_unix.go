//go:build unix

package main

import (
	"fmt"
	"os"
	"strings"
	"syscall"
)

// typed says whether somebody typed this command at a shell: the shell puts each such command into
// a process group of its own, and a script leaves its commands in the script's (POSIX.1-2017,
// 2.9.3.1 and "set -m"). "go run" is what is typed where it runs the program.
func typed() bool {
	group := syscall.Getpgrp()
	if group == os.Getpid() {
		return true
	}
	name, err := os.ReadFile(fmt.Sprintf("/proc/%d/comm", group))
	return err == nil && group == os.Getppid() && strings.TrimSpace(string(name)) == "go"
}

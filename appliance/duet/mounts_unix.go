//go:build unix

package main

import "syscall"

// onOtherDisks reports whether two folders are known to be on different file systems.
func onOtherDisks(a, b string) bool {
	var x, y syscall.Stat_t
	return syscall.Stat(a, &x) == nil && syscall.Stat(b, &y) == nil && x.Dev != y.Dev
}

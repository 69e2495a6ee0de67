package child

import (
	"os"
	"syscall"
)

// Namespaces starts a program as root of a new user namespace, and in the further namespaces that
// flags name. Root maps more users, for the VMs' jails; anybody else can map only one.
func Namespaces(flags uintptr) *syscall.SysProcAttr {
	rule, _ := os.ReadFile("/proc/self/setgroups") // "deny" in a namespace that anybody else has made
	root, users := os.Getuid() == 0 && string(rule) != "deny\n", 1
	if root {
		users = 1 << 16
	}
	return &syscall.SysProcAttr{
		Cloneflags:  syscall.CLONE_NEWUSER | flags,
		UidMappings: []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: users}},
		GidMappings: []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: users}}, GidMappingsEnableSetgroups: root,
	}
}

// Package smallguest builds a guest that serves after a few hundred million instructions, where Debian needs ten billion: the hosts' own
// kernel, and one program that answers clients as Redis does (server).
//
// # Place
//
// The test of a pair in Bochs uses it in the place of image/guest's. It imports image/child and image/compile.
package smallguest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/duet-ft/duet/image/child"
	"github.com/duet-ft/duet/image/compile"
)

const (
	// Cmdline is what its definition needs. The kernel itself asks for an address by DHCP.
	Cmdline = "root=/dev/vda rw ip=dhcp carrier_timeout=0 mitigations=off"
	// MemoryMiB is enough for it.
	MemoryMiB = 128
	size      = "32M"
)

// Build makes its disk in dir, with the kernel of that path, and returns the disk's path.
func Build(ctx context.Context, dir, kernel string) (string, error) {
	server, err := compile.Program(ctx, "github.com/duet-ft/duet/image/smallguest/server")
	if err != nil {
		return "", err
	}
	vmlinuz, err := os.ReadFile(kernel)
	if err != nil {
		return "", err
	}
	root, disk := filepath.Join(dir, "root"), filepath.Join(dir, "guest.img")
	for name, content := range map[string][]byte{"boot/vmlinuz": vmlinuz, "sbin/init": server, "etc/fstab": nil, "dev/.keep": nil} {
		path := filepath.Join(root, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, content, 0o755)); err != nil {
			return "", err
		}
	}
	mke2fs, err := exec.LookPath("mke2fs")
	if err != nil {
		mke2fs = "/sbin/mke2fs" // a user's PATH may lack it
	}
	var said strings.Builder
	cmd := child.Command(ctx, mke2fs, "-q", "-t", "ext4", "-b", "4096", "-d", root, disk, size)
	cmd.Stderr = &said
	if err := child.Run(ctx, cmd); err != nil {
		return "", fmt.Errorf("make the small guest's disk: %w: %s", err, strings.TrimSpace(said.String()))
	}
	return disk, nil
}

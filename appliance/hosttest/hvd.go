package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/duet-ft/duet/appliance/hosttest/exercise"
	"github.com/duet-ft/duet/appliance/netboot/cpio"
	"github.com/duet-ft/duet/appliance/system"
	"github.com/duet-ft/duet/hvd/api"
)

const (
	hvdPath = "/user/hvd"
	// guestDir holds the guest's files while a test runs. It is in memory.
	guestDir = "/run/duet-hosttest"
)

// runHVD runs "hvd test" on a host.
func runHVD(ctx context.Context, length time.Duration, tell func(api.Finding)) error {
	defer os.RemoveAll(guestDir)
	kernel := filepath.Join(guestDir, "vmlinuz")
	if err := errors.Join(os.MkdirAll(guestDir, 0o700), writeKernel(kernel)); err != nil {
		return fmt.Errorf("the test's guest can't be made: %w", err)
	}
	return runTest(ctx, hvdPath, kernel, guestDir, length, tell)
}

// runTest runs "hvd test" with an initramfs that it writes into dir.
func runTest(ctx context.Context, hvd, kernel, dir string, length time.Duration, tell func(api.Finding)) error {
	initrd := filepath.Join(dir, "initrd")
	if err := writeInitrd(initrd); err != nil {
		return fmt.Errorf("the test's guest can't be made: %w", err)
	}
	return follow(exec.CommandContext(ctx, hvd, "test", "--for", length.String(), "--kernel", kernel, "--initrd", initrd), tell)
}

// maxSaid is how much of a process' last words is told, in bytes.
const maxSaid = 800

// follow runs a process that prints findings. The process doesn't outlive this program.
func follow(cmd *exec.Cmd, tell func(api.Finding)) error {
	runtime.LockOSThread() // the signal comes when this thread ends
	defer runtime.UnlockOSThread()
	var said bytes.Buffer
	cmd.Stderr, cmd.SysProcAttr = io.MultiWriter(&said, os.Stderr), &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	for lines := json.NewDecoder(out); err == nil; {
		var f api.Finding
		if err = lines.Decode(&f); err == nil {
			tell(f)
		}
	}
	if err != io.EOF {
		err = errors.Join(err, cmd.Process.Kill())
	} else {
		err = nil
	}
	if err := errors.Join(err, cmd.Wait()); err != nil {
		return fmt.Errorf("its process has failed (%w): %.*s", err, maxSaid, strings.TrimSpace(said.String()))
	}
	return nil
}

// writeKernel copies the kernel of the release that runs from the host's disk.
func writeKernel(path string) error {
	d, err := system.Here()
	if err != nil {
		return err
	}
	disk, err := os.Open(d.Path)
	if err != nil {
		return err
	}
	defer disk.Close()
	image, err := system.Read(disk, d.Root)
	if err != nil {
		return err
	}
	kernel := make([]byte, image.KernelSize)
	if _, err := image.Extents[image.Kernel].Content.ReadAt(kernel, image.KernelAt); err != nil {
		return err
	}
	return os.WriteFile(path, kernel, 0o600)
}

// writeInitrd makes an initramfs of this program.
func writeInitrd(path string) error {
	self, err := os.ReadFile("/proc/self/exe")
	if err != nil {
		return err
	}
	size := int64(len(self))
	head := cpio.Header(1, cpio.Program, strings.TrimPrefix(exercise.Path, "/"), size)
	return os.WriteFile(path, slices.Concat(head, self, cpio.Padding(size), cpio.Trailer()), 0o600)
}

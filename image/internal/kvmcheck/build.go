package main

import (
	"context"
	"os"
	"path/filepath"

	"github.com/duet-ft/duet/image/compile"
	"github.com/duet-ft/duet/image/guest"
	"github.com/duet-ft/duet/image/internal/kvmprobe"
	"github.com/duet-ft/duet/image/sparse"
	"github.com/duet-ft/duet/image/step"
)

const module = "github.com/duet-ft/duet/"

// The files that build writes beside kvmprobe's. The tests of hvd/vm know the guests' names.
const (
	guestDisk   = "guest.img"
	guestInitrd = "guest.initrd"
	vmTests     = "vm.test"
	smpTests    = "smp.test"
	nativeHost  = "host"
	hvd         = "hvd"
	hostTest    = "hosttest"
)

// build writes all programs and guests into dir.
func build(ctx context.Context, dir string, say func(line string)) error {
	disk, err := guest.BuildMinimal(ctx, say)
	if err != nil {
		return err
	}
	if err := sparse.Copy(filepath.Join(dir, guestDisk), disk, 0o644); err != nil {
		return err
	}
	defer step.Begin(say, "compiling the hosts and the tests").End()
	for name, pkg := range map[string]string{
		nativeHost: "image/internal/native/host", hvd: "hvd", hostTest: "appliance/hosttest",
	} {
		if err := compile.File(ctx, filepath.Join(dir, name), module+pkg); err != nil {
			return err
		}
	}
	for name, pkg := range map[string]string{vmTests: "hvd/vm", smpTests: "hvd/internal/smp"} {
		tests, err := compile.Go(ctx, "test", "-c", "-ldflags=-w", module+pkg)
		if err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(dir, name), tests, 0o755); err != nil {
			return err
		}
	}
	if err := kvmprobe.Build(ctx, dir); err != nil {
		return err
	}
	return kvmprobe.BuildInitrd(ctx, filepath.Join(dir, guestInitrd), module+"image/exercise")
}

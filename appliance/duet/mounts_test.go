package main

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

// The disks are mounted here. TestUnmountedDisk covers mount points that have none.
func TestMountedEmptyDiskIsADestination(t *testing.T) {
	if _, err := exec.LookPath("unshare"); err != nil {
		t.Skip("unshare is missing: install the package util-linux")
	}
	f := newFolderTest(t)
	f.scribble(1)
	script := `mount -t tmpfs none /mnt; mkdir /mnt/usb; mount -t tmpfs none /mnt/usb
		for folder in /mnt/usb/monday /mnt/backups/monday; do "$@" vm backup db $folder; done`
	cmd := exec.CommandContext(t.Context(), "unshare", append([]string{"-rm", "sh", "-ec", script, "sh", must(os.Executable())}, f.flags...)...)
	cmd.Env = append(os.Environ(), asProgram+"=1")
	if out, err := cmd.CombinedOutput(); err != nil || strings.Count(string(out), "backup done") != 2 {
		t.Errorf("%v: %s", err, out)
	}
}

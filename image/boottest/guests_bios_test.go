package boottest

import (
	"bytes"
	"errors"
	"io"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/duet-ft/duet/image/internal/emulated"
	"github.com/duet-ft/duet/image/nested"
	"github.com/duet-ft/duet/image/tier"
)

// biosMedia make the file "image" from Debian's boot loaders. Neither has anything to load, so each
// ends at its prompt.
var biosMedia = map[string]string{
	"grub-mbr": `grub-mkimage -O i386-pc -p /boot/grub -o core.img biosdisk
		cat /usr/lib/grub/i386-pc/boot.img core.img >image
		truncate -s 4M image`,
	"isolinux-cd": `mkdir cd
		cp /usr/lib/ISOLINUX/isolinux.bin /usr/lib/syslinux/modules/bios/ldlinux.c32 cd
		printf 'PROMPT 1\nDEFAULT none\n' >cd/isolinux.cfg
		xorriso -as mkisofs -quiet -o image -b isolinux.bin -no-emul-boot -boot-load-size 4 -boot-info-table cd
		truncate -s 4M image`,
}

// TestGuestsByBIOS has SeaBIOS start each boot loader, in lockstep and with checkpoints.
func TestGuestsByBIOS(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 1, Minutes: 1})
	for name, script := range biosMedia {
		t.Run(name, func(t *testing.T) {
			build := exec.CommandContext(t.Context(), "sh", "-ec", script)
			build.Dir = t.TempDir()
			if out, err := build.CombinedOutput(); err != nil {
				t.Fatalf("%v; \"go run ./image packages\" installs the boot loaders\n%s", err, out)
			}
			args := []string{"-test.v", "-test.run=^TestBIOS"}
			if name == "isolinux-cd" {
				args = append(args, "-bios.cd")
			}
			var log bytes.Buffer
			err := nested.Run(t.Context(), t.TempDir(), nested.Config{
				Kernel: "../kernel/vmlinuz", Package: "../../hvd/vm", Args: args, Disks: []string{filepath.Join(build.Dir, "image")},
				MemoryMiB: emulated.MemoryMiB, Core: nestedCore, Log: io.MultiWriter(&log, t.Output()),
			})
			if err := errors.Join(err, emulated.Passed(log.String())); err != nil {
				t.Error(err)
			}
		})
	}
}

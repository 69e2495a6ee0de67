package boottest

import (
	"bytes"
	"errors"
	"io"
	"testing"

	"github.com/duet-ft/duet/image/guest"
	"github.com/duet-ft/duet/image/internal/emulated"
	"github.com/duet-ft/duet/image/nested"
	"github.com/duet-ft/duet/image/tier"
	"github.com/duet-ft/duet/image/uefiguest"
)

// ownImage is the disk of a guest with a boot loader.
func ownImage(t *testing.T, l uefiguest.Layout) string {
	t.Helper()
	emulated.NeedTools(t, emulated.QEMU)
	path, err := l.Build(t.Context(), "", func(line string) { t.Log(line) })
	if errors.Is(err, guest.ErrUnavailable) {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// TestGuestsReplayed records boots from the firmware's first instruction on, and replays them.
func TestGuestsReplayed(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 2, Minutes: 25})
	for _, l := range []uefiguest.Layout{uefiguest.GRUBLVM, uefiguest.UKIBtrfs, uefiguest.LiveCD} {
		test := "TestOwnLoader"
		if l.Name == uefiguest.LiveCD.Name {
			test = "TestLiveCD"
		}
		t.Run(l.Name, func(t *testing.T) {
			var log bytes.Buffer
			err := nested.Run(t.Context(), t.TempDir(), nested.Config{
				Kernel: "../kernel/vmlinuz", Package: "../../hvd/vm", Args: []string{"-test.v", "-test.run=^" + test},
				Disks: []string{ownImage(t, l)}, MemoryMiB: emulated.MemoryMiB, Core: nestedCore, Log: io.MultiWriter(&log, t.Output()),
			})
			if err := errors.Join(err, emulated.Passed(log.String())); err != nil {
				t.Error(err)
			}
		})
	}
}

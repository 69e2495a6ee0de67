package boottest

import (
	"errors"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/duet-ft/duet/image/compile"
	"github.com/duet-ft/duet/image/guest"
	"github.com/duet-ft/duet/image/inputs"
	"github.com/duet-ft/duet/image/internal/emulated"
	"github.com/duet-ft/duet/image/tier"
	"github.com/duet-ft/duet/image/workload"
)

// TestSoak is a small make soak: some runs are equal, of which one changes all the time what it counts, and the last, whose replica was changed, is found to be different.
func TestSoak(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 1, Minutes: 8})
	emulated.NeedTools(t, emulated.QEMU)
	t.Parallel()
	core := emulated.TakeCore(t)
	switch _, err := workload.BuildGuest(t.Context(), func(line string) { t.Log(line) }); {
	case errors.Is(err, guest.ErrUnavailable):
		t.Skip(err)
	case err != nil:
		t.Fatal(err)
	}
	emulated.NoteSources(t, "-test", "../../hvd/vm", "../nested/init")
	inputs.Note("../kernel/vmlinuz")
	soak := filepath.Join(t.TempDir(), "soak")
	if err := compile.File(t.Context(), soak, "../soak"); err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), soak, "-runs", "3", "-seed", "3", "-workload", "sqlite,signals,prime",
		"-kernel", "6.12.", "-timers", "periodic", "-mib", "1", "-fault", "-core", strconv.Itoa(core), "-keep", filepath.Join(t.TempDir(), "kept"))
	cmd.Dir = "../.."
	out, err := cmd.CombinedOutput()
	if said := string(out); err == nil || !strings.Contains(said, "2 of 3 runs equal") || !strings.Contains(said, "differ") {
		t.Errorf("the soak ended with: %v\n%s", err, said)
	}
}

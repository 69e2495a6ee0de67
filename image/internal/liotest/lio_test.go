// Package liotest runs the storage tests against LIO in an emulated machine. Like cputest, it
// imports only what starts that machine.
package liotest

import (
	"bytes"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/duet-ft/duet/image/internal/emulated"
	"github.com/duet-ft/duet/image/tier"
	"github.com/duet-ft/duet/image/workload"
)

// TestLIO runs the initiator's and the volume's tests against Linux's own target, which lives in a kernel: in that of an emulated machine.
func TestLIO(t *testing.T) {
	tier.In(t, "hosts")
	emulated.NeedTools(t, emulated.QEMU)
	guest, err := workload.BuildGuest(t.Context(), func(line string) { t.Log(line) })
	if err != nil {
		t.Fatal(err)
	}
	const (
		storms = "TestLIO$/^(fence|names|storm|races)$|TestLIOCached$"
		block  = "TestLIO$/^(fence|late_writes|races|impatience|cuts|space)$|" +
			"TestLIO(Slow|Restart|OneWinner|TakeoversOnSlowDisk|FenceWaitsForWrite)$|" +
			"TestLIO(WriteErrors|KeepsAcknowledgedWrites)$/block"
	)
	// 6.1 is Debian's kernel, 6.12 that of its backports.
	for _, c := range []struct{ name, parts, flags string }{
		{"6.1.", "TestLIO", "-lio.kernel 6.1."},
		{"storms", storms, "-lio.kernel 6.1. -lio.storms 20"},
		{"6.12.", storms + "|TestLIOKeepsAcknowledgedWrites$/^file", "-lio.kernel 6.12. -lio.storms 20"},
		{"block", block, "-lio.kernel 6.12. -lio.storms 20 -lio.block"},
	} {
		t.Run(c.name, func(t *testing.T) {
			runLIO(t, "iscsi", c.parts, append(strings.Fields(c.flags), "-lio.guest", guest)...)
		})
	}
	t.Run("volume", func(t *testing.T) { runLIO(t, "volume", "TestLIO", "-lio.guest", guest) })
}

// runLIO runs parts of the tests of a package in hvd.
func runLIO(t *testing.T, of, parts string, args ...string) {
	emulated.NoteSources(t, "-test", "../../../hvd/"+of, "../../lio/init")
	var log bytes.Buffer
	cmd := exec.CommandContext(t.Context(), "go", "test", "-count=1", "-v", "-timeout", "1h", // which ends what hangs
		"-run", parts, "../../../hvd/"+of, "-args")
	cmd.Env = append(os.Environ(), tier.Variable+"=")
	cmd.Args = append(cmd.Args, args...)
	cmd.Stdout = io.MultiWriter(&log, t.Output())
	cmd.Stderr = cmd.Stdout
	if err := cmd.Run(); err != nil {
		t.Fatal(err)
	}
	if err := emulated.Passed(log.String()); err != nil {
		t.Error(err)
	}
}

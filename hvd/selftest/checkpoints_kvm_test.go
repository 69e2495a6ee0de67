package selftest

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/kvm/kvmtest"
)

// TestCheckpoints runs a guest with memory above 4 GiB, which must take little of the host's, and a
// small one whose memory is allocated at once.
func TestCheckpoints(t *testing.T) {
	sys := kvmtest.Open(t)
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(runtime.NumCPU() + spareProcs))
	cfg := Config{Kernel: "/guest.vmlinuz", Initrd: "/guest.initrd"}
	small := shapeFor(3, 0, true, true)
	small.populate = true
	for _, s := range []shape{small, shapeFor(2, 2<<30, false, true)} {
		t.Run(fmt.Sprint(s.memory>>20, "MiB"), func(t *testing.T) {
			lacks := map[string]bool{api.TestCheckpoints: s == small, api.TestClock: !sys.ScalesTSC()}
			for _, f := range testCheckpoints(t.Context(), sys, cfg, s, time.Time{}) {
				t.Logf("%s, %s: %s", f.What, f.Grade, f.Line)
				if f.Grade == api.Broken || (f.Grade == api.Missing) != lacks[f.What] {
					t.Fatalf("%s is %s", f.What, f.Grade)
				}
				if f.What != api.TestClock && strings.Contains(f.Line, " 0.000 ms") {
					t.Errorf("%s has measured nothing", f.What)
				}
			}
		})
	}
	var used unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_SELF, &used); err != nil || used.Maxrss > 1<<20 {
		t.Errorf("the test took %d MiB: %v", used.Maxrss>>10, err)
	}
}

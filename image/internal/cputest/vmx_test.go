package cputest

import (
	"os"
	"testing"
	"time"

	"github.com/duet-ft/duet/image/compile"
	"github.com/duet-ft/duet/image/internal/emulated"
	"github.com/duet-ft/duet/image/lab/bochs"
	"github.com/duet-ft/duet/image/tier"
)

// bochsEnough is how much time of its own a host in Bochs may need for one of hostTests.
const bochsEnough = 4 * time.Hour

// TestOnIntel runs all hostTests on Intel's VMX.
func TestOnIntel(t *testing.T) {
	tier.In(t, "cpu")
	t.Parallel()
	emulated.NeedBochs(t)
	// No program for x86-64-v3 starts in QEMU, where guests lack CMPXCHG16B.
	tests := append([]hostTest{{pkg: "hvd/vm", run: "TestLevelThree", level3: true}}, hostTests...)
	inHosts(t, bochs.Intel, tests)
}

// level3 is an initramfs whose first program insists on x86-64-v3. DUET_TEST_LEVEL3 names another one, such as one with a distribution's C library.
func level3(t *testing.T) string {
	t.Helper()
	if path := os.Getenv("DUET_TEST_LEVEL3"); path != "" {
		return path
	}
	b, err := compile.With(t.Context(), "", []string{"GOAMD64=v3"}, "build", "./testdata/level3")
	if err != nil {
		t.Fatal(err)
	}
	return initrdOf(t, b)
}

// TestOnAMD is a second opinion on QEMU's SVM, as far as Bochs' own reaches. That has two bugs (Bochs 3.0, cpu/svm.cc). Its #VMEXIT leaves the
// trap of a single step pending, which then ends the host. Its VMRUN doesn't load the guest's CR2. So no guest is stepped here, and none has
// page faults or is compared whole.
func TestOnAMD(t *testing.T) {
	tier.In(t, "nightly")
	t.Parallel()
	emulated.NeedBochs(t)
	inHosts(t, bochs.AMD, []hostTest{{pkg: "hvd/machine", run: "Test(Dirty|FirstWrites|Moved|MemoryFailure|MSRs|AVX|Random)"}})
}

package boottest

import (
	"errors"
	"flag"
	"testing"
	"time"

	"github.com/duet-ft/duet/image/guest"
	"github.com/duet-ft/duet/image/lab/bochs"
)

var vmxFlag = flag.Bool("vmx", false, "run all tests that need Duet's kernel on Intel's processor in Bochs: make vmx")

// bochsEnough is how much time of its own a host in Bochs may need for one of hostTests.
const bochsEnough = 4 * time.Hour

// TestOnIntel is TestInHost on Intel's VMX. Without -vmx it runs what differs most between the two makers, and takes little time.
func TestOnIntel(t *testing.T) {
	t.Parallel()
	needBochs(t)
	tests := []hostTest{{pkg: "hvd/machine", run: "Test", args: []string{"-test.skip=TestLocate$|TestToy|TestVersion"}}}
	if *vmxFlag {
		tests = hostTests
	}
	inHosts(t, bochs.Intel, tests)
}

// needBochs skips the test where Bochs can't be had.
func needBochs(t *testing.T) {
	t.Helper()
	needTools(t, "xorriso")
	if _, err := bochs.Fetch(t.Context(), func(line string) { t.Log(line) }); errors.Is(err, guest.ErrUnavailable) {
		t.Skip(err)
	} else if err != nil {
		t.Fatal(err)
	}
}

// TestOnAMD is a second opinion on QEMU's SVM, as far as Bochs' own reaches. That has two bugs (Bochs 3.0, cpu/svm.cc). Its #VMEXIT leaves the
// trap of a single step pending, which then ends the host. Its VMRUN doesn't load the guest's CR2. So no guest is stepped here, and none has
// page faults or is compared whole.
func TestOnAMD(t *testing.T) {
	if !*vmxFlag {
		t.Skip("skipped without -vmx: make vmx")
	}
	t.Parallel()
	needBochs(t)
	inHosts(t, bochs.AMD, []hostTest{{pkg: "hvd/machine", run: "Test(Dirty|FirstWrites|Moved|MemoryFailure|MSRs|AVX|Random)"}})
}

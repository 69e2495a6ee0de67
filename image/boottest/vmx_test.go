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
	needTools(t, "xorriso")
	t.Parallel()
	if _, err := bochs.Fetch(t.Context(), func(line string) { t.Log(line) }); errors.Is(err, guest.ErrUnavailable) {
		t.Skip(err)
	} else if err != nil {
		t.Fatal(err)
	}
	tests := []hostTest{{pkg: "hvd/machine", run: "Test", args: []string{"-test.skip=TestLocate$|TestToy|TestVersion"}}}
	if *vmxFlag {
		tests = hostTests
	}
	inHosts(t, bochs.Intel, tests)
}

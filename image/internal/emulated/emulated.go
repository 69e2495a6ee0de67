// Package emulated has the helpers of tests that start emulated machines: it shares out the cores,
// finds tools and guests, and checks the output of a test that ran in a host.
//
// image/boottest and image/internal/{cputest,liotest} use it. It must not import the product or the
// image's builder, or each change of those would repeat the tests of the CPU.
package emulated

import (
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/duet-ft/duet/image/guest"
	"github.com/duet-ft/duet/image/inputs"
	"github.com/duet-ft/duet/image/lab/bochs"
)

const (
	// QEMU is the program that runs the hosts.
	QEMU = "qemu-system-x86_64"
	// MemoryMiB is the memory of a host of image/nested. It holds two virtual machines of 384 MiB,
	// their copies, and what a test keeps of their histories.
	MemoryMiB = 3000
)

// NeedTools skips a test of emulated machines with -short, and fails it where a program is missing.
func NeedTools(t *testing.T, tools ...string) {
	t.Helper()
	if testing.Short() {
		t.Skip("skipped with -short: boots machines in QEMU")
	}
	for _, tool := range tools {
		if _, err := exec.LookPath(tool); err != nil {
			t.Fatalf("%s is missing: make packages installs it", tool)
		}
	}
}

// NeedBochs skips the test where Bochs can't be had.
func NeedBochs(t *testing.T) {
	t.Helper()
	NeedTools(t, "xorriso")
	if _, err := bochs.Fetch(t.Context(), func(line string) { t.Log(line) }); errors.Is(err, guest.ErrUnavailable) {
		t.Skip(err)
	} else if err != nil {
		t.Fatal(err)
	}
}

// RunTool runs a program, such as one of e2fsprogs, and returns its output.
func RunTool(t *testing.T, tool string, args ...string) string {
	t.Helper()
	out, err := exec.Command(tool, args...).CombinedOutput()
	if err != nil {
		t.Errorf("%s %s: %v\n%s", tool, strings.Join(args, " "), err, out)
	}
	return string(out)
}

// GuestImage is the guest's disk, from the cache if it is there. Where it can't be built for want of a package or a
// mirror, the test is skipped; a build that fails is a failure.
func GuestImage(t *testing.T) string {
	t.Helper()
	path, err := guest.Build(t.Context(), "", func(line string) { t.Log(line) })
	if errors.Is(err, guest.ErrUnavailable) {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// NoteSources makes packages inputs of a test whose child process builds them.
func NoteSources(t *testing.T, args ...string) {
	t.Helper()
	if _, err := inputs.Sources(t.Context(), "", nil, args...); err != nil {
		t.Fatal(err)
	}
}

// A verdict may begin in the middle of a line, since a guest's console shares the serial port.
var verdict = regexp.MustCompile(`--- (PASS|SKIP): (\S+)`)

// Passed says whether a test binary that ended well has really run its tests: it ends well if it skips them, too.
func Passed(log string) error {
	n := 0
	for _, m := range verdict.FindAllStringSubmatch(strings.ReplaceAll(log, "\r", ""), -1) {
		if m[1] == "SKIP" {
			return fmt.Errorf("%s was skipped in the host that was made for it", m[2])
		}
		n++
	}
	if n == 0 {
		return fmt.Errorf("no test has run in the host")
	}
	return nil
}

package target

import (
	"bytes"
	"net"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/duet-ft/duet/image/tier"
)

// suitesOf names the suites of iscsi-test-cu for each operation code that the target offers. It has
// none for SYNCHRONIZE CACHE and REPORT LUNS: see TestCommandsWithoutSuite.
var suitesOf = map[byte]string{
	0x00: "TestUnitReady", 0x12: "Inquiry", 0x1a: "ModeSense6", 0x25: "ReadCapacity10",
	0x28: "Read10", 0x2a: "Write10", 0x35: "", 0x41: "WriteSame10", 0x42: "Unmap",
	0x5e: "PrinReadKeys PrinServiceactionRange PrinReportCapabilities",
	0x5f: "ProutRegister ProutReserve ProutClear ProutPreempt",
	0x88: "Read16", 0x89: "CompareAndWrite", 0x8a: "Write16", 0x91: "", 0x93: "WriteSame16",
	0x9e: "ReadCapacity16", 0xa0: "", 0xa3: "ReportSupportedOpcodes",
}

// protocolSuites belong to no single command.
const protocolSuites = "Mandatory iSCSIdatasn iSCSIResiduals iSCSITMF MultipathIO"

var (
	// A test that skips itself counts as passed, so its output has to be read.
	skipped = regexp.MustCompile(`\[SKIPP(ED|ING)\].*`)
	// The residuals' suite has tests of commands that aren't offered.
	notOffered = regexp.MustCompile(`\] (READ12|WRITE12|WRITEVERIFY1[026]) is not implemented`)
	// With blocks of 4096 bytes, no range is misaligned and no physical block has several.
	largeBlocks = regexp.MustCompile(`\] LBPPB < 2`)
	allPassed   = regexp.MustCompile(`(?m)^ +tests +\d+ +[1-9]\d* +\d+ +0 +0$`)
)

// listen serves the rig's target on a loopback port, and returns its URL.
func (r *rig) listen() string {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	must(r.t, err)
	r.t.Cleanup(func() { ln.Close() })
	go func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			go r.target.Serve(c)
		}
	}()
	return "iscsi://" + ln.Addr().String() + "/" + testName + "/0"
}

// runSuite returns what is wrong with a run of one suite.
func runSuite(t *testing.T, suite string, blockSize int) (faults []string, output []byte) {
	// The unit is larger than MaxZero, so that the limits of WRITE SAME are tried.
	r := newRig(t, MaxZero+4<<20, blockSize)
	r.store.forgetful = true
	url := r.listen()
	args := []string{"--dataloss", "--test", "ALL." + suite, url}
	if suite == "MultipathIO" {
		args = append(args, url)
	}
	output, err := exec.CommandContext(t.Context(), "iscsi-test-cu", args...).CombinedOutput()
	if err != nil {
		faults = append(faults, err.Error()+" (iscsi-test-cu is in Debian's libiscsi-bin)")
	}
	if !allPassed.Match(output) || !bytes.Contains(output, []byte("Suite: "+suite+"\n")) {
		faults = append(faults, "not all tests have passed")
	}
	for _, line := range skipped.FindAll(output, -1) {
		if !(suite == "iSCSIResiduals" && notOffered.Match(line) || blockSize == 4096 && largeBlocks.Match(line)) {
			faults = append(faults, string(line))
		}
	}
	return faults, output
}

// allSuites returns the suites for what the target offers.
func allSuites(t *testing.T) []string {
	suites, seen := strings.Fields(protocolSuites), map[byte]bool{}
	for _, op := range operations {
		names, ok := suitesOf[op.usage[0]]
		if !ok {
			t.Errorf("command %#02x is offered, and suitesOf lacks it", op.usage[0])
		}
		if !seen[op.usage[0]] {
			suites = append(suites, strings.Fields(names)...)
		}
		seen[op.usage[0]] = true
	}
	return suites
}

func passSuites(t *testing.T, suites []string, blockSize int) {
	for _, suite := range suites {
		t.Run(suite, func(t *testing.T) {
			t.Parallel()
			if faults, output := runSuite(t, suite, blockSize); faults != nil {
				t.Errorf("%s\n%.3000s", strings.Join(faults, "\n"), output)
			}
		})
	}
}

func TestLibiscsi(t *testing.T) { passSuites(t, allSuites(t), 512) }

// TestLibiscsiLargeBlocks leaves out the suites with tests that take any block for 512 bytes.
func TestLibiscsiLargeBlocks(t *testing.T) {
	tier.In(t, "slow")
	passSuites(t, slices.DeleteFunc(allSuites(t), func(suite string) bool {
		return suite == "Read10" || suite == "Write10" || suite == "ProutReserve"
	}), 4096)
}

// TestLibiscsiWindow waits for the timeouts of commands whose CmdSN is outside the window.
func TestLibiscsiWindow(t *testing.T) {
	tier.In(t, "slow")
	passSuites(t, []string{"iSCSIcmdsn"}, 512)
}

func TestLibiscsiSkipIsNoticed(t *testing.T) {
	faults, output := runSuite(t, "OrWrite", 512)
	if !allPassed.Match(output) || len(faults) == 0 {
		t.Errorf("the suite of a command that isn't offered has the faults %q:\n%s", faults, output)
	}
}

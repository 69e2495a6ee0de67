package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/kvm/kvmtest"
	"github.com/duet-ft/duet/image/child"
	"github.com/duet-ft/duet/image/internal/kvmprobe"
)

// part is one test. dir has the files of build.
type part struct {
	name string
	run  func(ctx context.Context, dir string) error
}

// parts has those KVM tests of the checkpoint machine that need no patch of the kernel.
var parts = []part{
	vmTest("TestManualsFastStrings"),
	vmTest("TestManualsWithCheckpoints"),
	vmTest("TestHyperV"),
	goTest(smpTests, "TestSMPClockGoesOn"),
	vmTest("TestVersionSixWithCheckpoints"),
	vmTest("TestVersionSixSMBIOS"),
	vmTest("TestSMPFirmware"),
	{"failover", failOver},
	{"host-test", testHost},
	vmTest("TestSMPSmallGuest"),
	vmTest("TestSMPDebian"),
	vmTest("TestSMPLongLog"),
}

func choose(pattern *regexp.Regexp) (chosen []part, err error) {
	var names []string
	for _, p := range parts {
		if names = append(names, p.name); pattern.MatchString(p.name) {
			chosen = append(chosen, p)
		}
	}
	if len(chosen) == 0 {
		return nil, fmt.Errorf("no part matches %.40q; there are %s", pattern, strings.Join(names, ", "))
	}
	return chosen, nil
}

// runParts goes on after a failure, since the report is then needed most.
func runParts(ctx context.Context, out io.Writer, dir string, chosen []part) error {
	var failed []string
	for i, p := range chosen {
		fmt.Fprintf(out, "[%d/%d] %s\n", i+1, len(chosen), p.name)
		begun := time.Now()
		if err := p.run(ctx, dir); err != nil {
			failed = append(failed, p.name)
			fmt.Fprintf(out, "FAIL %s: %v\n", p.name, err)
			continue
		}
		fmt.Fprintf(out, "ok   %s (%.0f s)\n", p.name, time.Since(begun).Seconds())
	}
	if len(failed) > 0 {
		return fmt.Errorf("failed: %s", strings.Join(failed, ", "))
	}
	fmt.Fprintf(out, "Passed: %d of the %d parts were run.\n", len(chosen), len(parts))
	return nil
}

func vmTest(name string) part { return goTest(vmTests, name) }

// goTest is a test in a test binary. It fails if it is skipped, or if there is none of that name.
func goTest(binary, name string) part {
	return part{name, func(ctx context.Context, dir string) error {
		var out bytes.Buffer
		cmd := child.Command(ctx, filepath.Join(dir, binary), "-test.v", "-test.timeout=1h", "-test.run=^"+name+"$")
		cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), kvmtest.FilesVariable+"="+dir), &out, &out
		if err := child.Run(ctx, cmd); err != nil {
			return fmt.Errorf("%w\n%s", err, &out)
		}
		if said := out.String(); !strings.Contains(said, "--- PASS: "+name+" ") || strings.Contains(said, "--- SKIP") {
			return fmt.Errorf("it hasn't run\n%s", said)
		}
		return nil
	}}
}

// testHost runs what duet host test runs on a host.
func testHost(ctx context.Context, dir string) error {
	cmd := child.Command(ctx, filepath.Join(dir, hostTest), "-hvd", filepath.Join(dir, hvd),
		"-kernel", filepath.Join(dir, kvmprobe.Kernel), "-for", length.String(), "-out", *report)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	if err := child.Run(ctx, cmd); err != nil {
		return err
	}
	say("  The report is in " + *report + ". Please send it to us.")
	return nil
}

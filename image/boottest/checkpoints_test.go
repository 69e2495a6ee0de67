package boottest

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/uefiguest"
)

var cpusFlag = flag.Int("cpus", 0, "TestPairOnIntel: protect the guest by checkpoints, with so many processors")

// hasCheckpoints checks that a host runs the guest as pairlab.Config.CPUs asks.
func hasCheckpoints(ctx context.Context, t *testing.T, pair *pairlab.Pair, host string) {
	t.Helper()
	if vm, err := pair.VM(ctx, host); err != nil || vm.Checkpoints == nil || vm.Checkpoints.CPUs != pair.CPUs() {
		t.Errorf("host %s should run %d processors with checkpoints: %+v, %v", host, pair.CPUs(), vm.Checkpoints, err)
	}
}

// logInAlone logs in before the guest is protected: an emulated one checks a password for minutes
// while it is copied. then types further commands.
func (p *trial) logInAlone(t *testing.T, then func()) {
	t.Helper()
	if err := p.pair.Alone(p.ctx); err != nil {
		t.Fatal(err)
	}
	p.logIn(t)
	then()
	if _, err := p.pair.API(p.primary).Protect(p.ctx, p.pair.GuestName()); err != nil {
		t.Fatal(err)
	}
}

// usesAllCPUs has a program run on each of the guest's processors, and say where it ran.
func (p *trial) usesAllCPUs(t *testing.T) {
	t.Helper()
	const processorField = 39 // proc_pid_stat(5)
	want := "on:"
	for cpu := range p.pair.CPUs() {
		want += fmt.Sprint(" ", cpu)
	}
	p.answers(t, fmt.Sprintf("echo on: $(for n in $(seq 0 $(($(nproc)-1))); do taskset -c $n cut -d' ' -f%d /proc/self/stat; done)", processorField), want+"\r")
}

// TestGuestWithFourCPUs boots Debian by UEFI and GRUB, and kills its primary while clients write.
func TestGuestWithFourCPUs(t *testing.T) {
	p := startPair(t, pairlab.Config{
		Images: imagesWith(t, ownImage(t, uefiguest.GRUBLVM)), CPUs: 4, Define: func(d *volume.Definition) { d.Boot = volume.BootFirmware },
	})
	p.logInAlone(t, func() { p.usesAllCPUs(t) })
	p.use(t)
	hasCheckpoints(p.ctx, t, p.pair, p.pair.Peer(p.losePrimary(t)))
	p.lookAtAll(t)
	p.load.Close()
	p.usesAllCPUs(t)
}

// TestUnlikeHostsWithCheckpoints has two models of AMD's, each with a feature that the other lacks.
// The guest sees neither, and fails over in both directions.
func TestUnlikeHostsWithCheckpoints(t *testing.T) {
	if !*hostFlag {
		t.Skip("skipped without -host: make host")
	}
	const onlyA, onlyB, both = "aes", "erms", "avx2"
	p := startPair(t, pairlab.Config{CPUs: 2, HostExtra: map[string][]string{
		"a": {"-cpu", "EPYC-Rome,+svm,+npt,-" + onlyB}, "b": {"-cpu", "EPYC-Milan,+svm,+npt,+" + onlyB + ",-" + onlyA},
	}})
	p.logInAlone(t, func() {
		conn := p.console(t)
		defer conn.Close()
		flags := strings.Fields(p.typeAt(t, conn, "grep -m1 ^flags /proc/cpuinfo; echo f$((2*2))d\r", "f4d"))
		if slices.Contains(flags, onlyA) || slices.Contains(flags, onlyB) || !slices.Contains(flags, both) {
			t.Errorf("the guest should have %s, and neither %s nor %s: %s", both, onlyA, onlyB, flags)
		}
	})
	p.use(t)
	p.killPrimary(t)
	hasCheckpoints(p.ctx, t, p.pair, p.pair.Peer(p.losePrimary(t)))
	p.lookAtAll(t)
	p.load.Close()
	p.usesAllCPUs(t)
}

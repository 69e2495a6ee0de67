package boottest

import (
	"context"
	"flag"
	"fmt"
	"testing"

	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
	"github.com/duet-ft/duet/image/uefiguest"
)

var cpusFlag = flag.Int("cpus", 0, "TestPairOnIntel, TestUpdatePair, TestReleasedPartner: protect the guest by checkpoints, with so many processors")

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

// TestGuestWithFourCPUs boots Debian by UEFI and GRUB on two models of AMD's, each with a feature
// that the other lacks. The guest sees neither. It fails over in both directions while clients
// write, the second time with its screen open in a browser.
func TestGuestWithFourCPUs(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 2, Minutes: 12})
	const onlyA, onlyB, both = "aes", "erms", "avx2"
	p := startPair(t, pairlab.Config{
		Images: imagesWith(t, ownImage(t, uefiguest.GRUBLVM)), CPUs: 4, Define: func(d *volume.Definition) { d.Boot = volume.BootFirmware },
		HostExtra: map[string][]string{
			"a": {"-cpu", "EPYC-Rome,+svm,+npt,-" + onlyB}, "b": {"-cpu", "EPYC-Milan,+svm,+npt,+" + onlyB + ",-" + onlyA},
		},
	})
	paint := func(colour string) { p.answers(t, `printf '\e[`+colour+`m\e[2J' >/dev/tty1`) }
	p.logInAlone(t, func() {
		p.usesAllCPUs(t)
		p.answers(t, fmt.Sprintf(`echo has: $(grep -m1 ^flags /proc/cpuinfo | grep -owE '%s|%s|%s')`, onlyA, onlyB, both), "has: "+both+"\r")
		paint(green)
	})
	p.use(t)
	p.killPrimary(t)

	survivor := p.pair.Peer(p.protected(t))
	v := p.view(t, survivor)
	v.shows(t, [3]int{0, 0xaa, 0})
	p.losePrimary(t)
	hasCheckpoints(p.ctx, t, p.pair, survivor)
	p.lookAtAll(t)
	p.load.Close()
	p.usesAllCPUs(t)
	paint(blue)
	v.shows(t, [3]int{0, 0, 0xaa})
	v.keys(t, "typed")
	p.answers(t, "until grep -q typed /dev/vcs1; do sleep 1; done")
}

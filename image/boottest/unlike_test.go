package boottest

import (
	"os"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

// TestUnlikeHosts makes a pair of two hosts that don't fit each other. The guest must run on alone, the line must say
// why and come once, and a host that fits must be taken afterwards, though its microcode differs.
func TestUnlikeHosts(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 2, Minutes: 8})
	const a, b = "a", "b"
	// Without erms the guest's kernel copies memory by other instructions.
	p := startPair(t, pairlab.Config{HostExtra: map[string][]string{b: {"-cpu", "max,model-id=Another CPU,-erms"}}})
	ctx, pair := p.ctx, p.pair
	p.refused(t, "host b can't protect the VM: its CPU is Another CPU, host a's is QEMU ")

	if err := pair.Kill(b); err != nil {
		t.Fatal(err)
	}
	pair.Refit(b, []string{"-cpu", "max,ucode-rev=0x1000099"})
	if err := pair.Restart(ctx, b); err != nil {
		t.Fatal(err)
	}
	if now := p.protected(t); now != a {
		p.misplaced(t, "host %s is primary instead of a", now)
	}
	if told := p.told(t, api.ReasonMicrocodeDiffers, b); len(told) != 1 || !strings.Contains(told[0].What, "0x1000099 here") {
		t.Errorf("of the microcode, host b tells %+v", told)
	}
	p.alive(t)
}

// refused waits until host b says that line, and checks that nothing else came of it: the guest runs on host a alone,
// and neither host repeats itself.
func (p *trial) refused(t *testing.T, line string) {
	t.Helper()
	p.until(t, "host b to refuse and host a to go on alone", func() (bool, string) {
		onA, errA := p.look("a")
		onB, errB := p.look("b")
		return errA == nil && errB == nil && onA.Live && onA.Role == solo && strings.Contains(onA.Error, line) &&
			onB.Role == standby && strings.HasPrefix(onB.Error, line), pairlab.Describe(onA, errA) + "; " + pairlab.Describe(onB, errB)
	})
	before := map[string]int{}
	for _, name := range pairlab.Names {
		if before[name] = p.said(t, name, line); before[name] != 1 {
			t.Errorf("host %s says it %d times: %s", name, before[name], line)
		}
	}
	// The guest's clock has to advance by what a repetition would take.
	begin := p.info.Uptime
	p.alive(t)
	p.until(t, "the guest to run on", func() (bool, string) {
		p.alive(t)
		return p.info.Uptime > begin+quietSeconds, ""
	})
	for name, n := range before {
		if now := p.said(t, name, line); now != n {
			t.Errorf("host %s said it %d times, then %d times: %s", name, n, now, line)
		}
	}
	if n := p.said(t, "a", "seeds host"); n != p.seedings+1 {
		t.Errorf("host a began %d state transfers, want %d", n, p.seedings+1)
	}
	p.seedings++
	for _, name := range pairlab.Names {
		if vm, err := p.look(name); err != nil || vm.Live != (name == "a") || vm.Protected {
			t.Errorf("host %s: %s", name, pairlab.Describe(vm, err))
		}
	}
}

// quietSeconds of the guest's time must pass without a word: far more than a second, and than what lies between two
// state transfers.
const quietSeconds = 10

// said counts the lines of a host's programs that contain a text.
func (p *trial) said(t *testing.T, name, text string) (n int) {
	t.Helper()
	b, err := os.ReadFile(p.pair.Host(name).ProgramsLog())
	if err != nil {
		t.Fatal(err)
	}
	for l := range strings.Lines(string(b)) {
		if strings.Contains(l, text) {
			n++
		}
	}
	return n
}

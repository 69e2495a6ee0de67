package boottest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/duet-ft/duet/image/guest"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

// TestRedefine changes the definition of a guest in lockstep, which isn't harmed, and its memory while it is off. It is started at once
// on a host whose process has read the old definition, and must come up by the new one, protected.
func TestRedefine(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 2, Minutes: 8})
	p := startPair(t, pairlab.Config{})
	from := p.protected(t)
	here, other := p.pair.API(from), p.pair.API(p.pair.Peer(from))
	before, err := p.look(from)
	if err != nil {
		t.Fatal(err)
	}
	const memory = guest.MinimalMemoryMiB + 96
	larger := fmt.Appendf(nil, `{"memory_mib": %d}`, memory)
	for _, patch := range []string{string(larger), `{"mac": "02:12:34:56:78:9a"}`, `{"output": "received"}`} {
		if _, err := other.Redefine(p.ctx, pairlab.Guest, []byte(patch)); err == nil || !strings.Contains(err.Error(), "changes only while the VM is stopped") {
			t.Errorf("%s, while the guest runs: %v", patch, err)
		}
	}
	if _, err := other.Redefine(p.ctx, pairlab.Guest, []byte(`{"cmdline": "duet.test=yes"}`)); err != nil {
		t.Error(err)
	}
	p.alive(t)
	if after, err := p.look(p.protected(t)); err != nil || after.Epoch != before.Epoch {
		t.Errorf("the pair was harmed: epoch %d, and %d before; %v", after.Epoch, before.Epoch, err)
	}

	if err := here.Stop(p.ctx, pairlab.Guest); err != nil {
		t.Fatal(err)
	}
	p.until(t, "the memory to be changed", func() (bool, string) {
		_, err := other.Redefine(p.ctx, pairlab.Guest, larger)
		return err == nil, fmt.Sprint(err)
	})
	p.until(t, "the guest to be started", func() (bool, string) {
		err := here.Start(p.ctx, pairlab.Guest)
		return err == nil, fmt.Sprint(err)
	})
	p.protected(t)
	p.logIn(t)
	conn := p.console(t)
	defer conn.Close()
	p.typeAt(t, conn, "echo n$(grep -c duet.test=yes /proc/cmdline)e\r", "n1e")
	p.typeAt(t, conn, fmt.Sprintf("echo m$(($(awk '/MemTotal/{print $2}' /proc/meminfo)/1024>%d))o\r", guest.MinimalMemoryMiB), "m1o")
}

package boottest

import (
	"testing"

	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

// TestNativeMixedRoles has two guests on one pair, each with its primary on another host, and kills
// one host after the other. The guest whose primary dies goes on on the other host, the one whose
// secondary dies stays there, and no client of either loses anything. At last one of them is
// rebooted.
func TestNativeMixedRoles(t *testing.T) {
	tier.In(t, "ci")
	first := startPair(t, pairlab.Config{Twin: true, Native: nativeHost(t)})
	twin, hosts := first.pair.Twin(), pairlab.Names
	both := []*trial{first, startGuest(first.ctx, t, twin, hosts[1])}
	for _, p := range both {
		p.use(t)
	}
	for _, victim := range hosts {
		survivor := first.pair.Peer(victim)
		if a, b := both[0].protected(t), both[1].protected(t); a == b {
			t.Fatalf("both guests have their primary on host %s", a)
		}
		if err := first.pair.Kill(victim); err != nil {
			t.Fatal(err)
		}
		for _, p := range both {
			live, err := p.pair.WaitLive(p.ctx)
			if err != nil {
				t.Fatal(err)
			}
			if live != survivor {
				t.Fatalf("%s is live on host %s, want %s", p.pair.GuestName(), live, survivor)
			}
			p.answered(t)
		}
		if err := first.pair.Restart(first.ctx, victim); err != nil {
			t.Fatal(err)
		}
		for _, p := range both {
			moved := p.primary == victim
			p.primary = survivor
			p.protected(t)
			p.alive(t)
			p.intact(t)
			if moved {
				p.handBack(t, victim)
			}
		}
	}
	first.reboot(t)
	for _, p := range both {
		p.load.Close()
		if err := p.pair.Shutdown(p.ctx); err != nil {
			t.Fatal(err)
		}
	}
	for _, p := range both {
		if err := p.pair.Fsck(p.ctx); err != nil {
			t.Errorf("%s: %v", p.pair.GuestName(), err)
		}
	}
}

// handBack has the guest go to a host again on which it ran before.
func (p *trial) handBack(t *testing.T, host string) {
	t.Helper()
	if err := p.pair.API(p.primary).Switchover(p.ctx, p.pair.GuestName()); err != nil {
		t.Fatal(err)
	}
	p.primary = host
	if now := p.protected(t); now != host {
		t.Fatalf("%s was given to host %s, and runs on host %s", p.pair.GuestName(), host, now)
	}
	p.answered(t)
}

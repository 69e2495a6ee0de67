package nativetest

import (
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/tier"
)

// TestCLISettings changes real hosts by duet: a field of the pair, and one that goes on trial.
func TestCLISettings(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	ctx, pair, c := startOwned(t)
	says := func(status int, line, want string) {
		t.Helper()
		if out := c.duet(status, line); !strings.Contains(out, want) {
			t.Errorf("duet %s lacks %q", line, want)
		}
	}
	says(0, "host set ntp=192.0.2.1 password <<< a new password\n", "changed for the pair: ntp, password")
	says(0, "host set b", "192.0.2.1")
	says(2, "host set mtu=1400", "")
	says(1, "host set b mtu=14", "")
	says(0, "host set b mtu=1400", "must wait for duet host restart b")
	says(0, "host undo b", "confirmed settings")

	c.duet(0, "host drain b")
	until(ctx, t, pair, "b", "b is empty", func(vm api.VM) bool { return vm.Here() == api.HereNothing })
	says(0, "host set b mtu=1400", "changed on host b: mtu\n")
	if s, err := pair.API("b").Settings(ctx, ""); err != nil || s.Unconfirmed != nil || !strings.Contains(string(s.Fields), "1400") {
		t.Errorf("b has %s, unconfirmed %+v; %v", s.Fields, s.Unconfirmed, err)
	}
	says(1, "host set b static.address="+pair.Host("a").IP()+"/24", "")
	c.duet(0, "host set b name=right")
	c.duet(0, "host undrain right")
	_, err := pair.WaitProtected(ctx) // Either host may be the primary by now, if one has stalled.
	check(t, err)
}

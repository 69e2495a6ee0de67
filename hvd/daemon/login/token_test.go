package login

import (
	"fmt"
	"net/netip"
	"testing"
	"time"
)

func TestToken(t *testing.T) {
	token, now := NewToken("right"), time.Unix(1e9, 0)
	here, neighbour, other := netip.MustParseAddr("2001:db8::1"), netip.MustParseAddr("2001:db8::2"), netip.MustParseAddr("192.0.2.1")
	check := func(from netip.Addr, given string, right bool, wait time.Duration) {
		t.Helper()
		if _, r, w := token.Check(now, from, given); r != right || w != wait {
			t.Fatalf("%q from %v: right %v, wait %v", given, from, r, w)
		}
	}
	for range 5 * Tries {
		check(here, "", false, 0)
		check(here, "old", false, 0)
		check(here, "right", true, 0)
	}
	for i := range Tries - 1 {
		check(here, fmt.Sprint(i), false, 0)
	}
	check(neighbour, "another guess", false, TryEvery)
	check(here, "right", false, TryEvery) // or the answer would tell
	check(other, "right", true, 0)
	for i := range 3 * staleTokens {
		now = now.Add(TryEvery)
		check(here, "right", true, 0)
		check(here, fmt.Sprint("guess ", i), false, 0)
	}
	if len(token.stale) != staleTokens {
		t.Errorf("%d wrong tokens are kept", len(token.stale))
	}
}

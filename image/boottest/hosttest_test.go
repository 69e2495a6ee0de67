package boottest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

// TestHostTest has a host of a pair make the shortest "duet host test".
func TestHostTest(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 2, Minutes: 6})
	ctx, pair := startHosts(t, pairlab.Config{})
	waitSession(ctx, t, pair)
	testsItself(ctx, t, pair, pairlab.Names[0], api.TestCounter)
}

func waitSession(ctx context.Context, t *testing.T, pair *pairlab.Pair) {
	t.Helper()
	err := pair.Wait(ctx, time.Second, "the hosts' session", func(ctx context.Context) (bool, string) {
		h, err := pair.API(pairlab.Names[0]).Host(ctx)
		return h.Session == "ok", fmt.Sprint(h.Session, err)
	})
	if err != nil {
		t.Fatal(err)
	}
}

// testsItself wants a host to pass each part of its test, but for those that it lacks. No emulator has a counter.
func testsItself(ctx context.Context, t *testing.T, pair *pairlab.Pair, host string, lacks ...string) {
	t.Helper()
	test, err := pair.API(host).BeginHostTest(ctx, 1)
	if err != nil {
		t.Fatal(err)
	}
	// The test's guest shows nothing outside for minutes, so the host's own patience is the limit.
	for test.Running() {
		if err := pairlab.Sleep(t.Context(), 5*time.Second); err != nil {
			t.Fatal(err)
		}
		ask, cancel := context.WithTimeout(t.Context(), time.Minute)
		now, err := pair.API(host).HostTest(ask)
		cancel()
		if err == nil {
			test = now
		} else if off := pair.Host(host).Off(); off != nil {
			t.Fatal(errors.Join(err, off))
		}
	}
	lacks = append(lacks, api.TestCheckpoints) // the host is too small for memory above 4 GiB
	if !strings.Contains(test.Computer["vmx flags"]+test.Computer["flags"], "tsc_scal") {
		lacks = append(lacks, api.TestClock)
	}
	var parts []string
	for _, f := range test.Results {
		t.Logf("%s, %s: %s", f.What, f.Grade, f.Line)
		if want := map[bool]api.Grade{true: api.Missing, false: api.Fine}[slices.Contains(lacks, f.What)]; f.Grade != want {
			t.Errorf("%s is %s, want %s", f.What, f.Grade, want)
		}
		parts = append(parts, f.What)
	}
	if !test.Passed() || !slices.Equal(parts, api.HostTestParts()) || test.Computer["model name"] == "" || len(test.Devices) == 0 {
		t.Errorf("%+v", test)
	}
}

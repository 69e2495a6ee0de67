package nativetest

import (
	"bufio"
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

func refusalReason(err error) api.Reason {
	if refusal := (*api.Error)(nil); errors.As(err, &refusal) {
		return refusal.Reason
	}
	return ""
}

// awaitOnBoth waits until both hosts say that of a VM.
func awaitOnBoth(ctx context.Context, t *testing.T, pair *pairlab.Pair, vm, condition string) {
	t.Helper()
	for _, host := range pairlab.Names {
		check(t, pair.Wait(ctx, 50*time.Millisecond, vm+" to be "+condition, func(ctx context.Context) (bool, string) {
			s, err := pair.API(host).Status(ctx)
			for _, v := range s.VMs {
				if v.Name == vm {
					return string(v.Is) == condition, v.Line
				}
			}
			return false, fmt.Sprint(s.Sentence, err)
		}))
	}
}

// TestRename renames a VM while both hosts are on, and again while one is off.
func TestRename(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	ctx, pair := startPair(t, pairlab.Config{})
	check(t, pair.Keep(ctx, "patients"))
	if _, err := pair.API("b").Rename(ctx, pairlab.Guest, "sql"); refusalReason(err) != api.ReasonNotStopped {
		t.Errorf("a VM that runs: %v", err)
	}
	was, err := pair.VM(ctx, "a")
	check(t, err)
	old := was.Name
	for _, c := range []struct{ name, off, startOn string }{{"sql", "", "b"}, {"archive", "b", "a"}} {
		check(t, pair.API("a").Stop(ctx, old))
		awaitOnBoth(ctx, t, pair, old, "off")
		if c.off != "" {
			check(t, pair.Kill(c.off))
		}
		if vm, err := pair.API("a").Rename(ctx, old, " "+c.name+"\n"); err != nil || vm.Name != c.name || vm.MAC != was.MAC {
			t.Fatalf("%+v, %v", vm, err)
		}
		if c.off != "" {
			check(t, pair.Restart(ctx, c.off))
		}
		check(t, pair.API(c.startOn).Start(ctx, c.name))
		awaitOnBoth(ctx, t, pair, c.name, "protected")
		if got := kept(ctx, t, pair); !strings.Contains(got, "patients") {
			t.Errorf("VM %s has %q", c.name, got)
		}
		for _, host := range pairlab.Names {
			if list, err := pair.API(host).VMs(ctx); err != nil || len(list) != 1 {
				t.Errorf("host %s has %d VMs, %v", host, len(list), err)
			}
			events, err := pair.API(host).EventsSince(ctx, time.Time{}, c.name)
			told := slices.ContainsFunc(events, func(e api.Event) bool { return e.Reason == api.ReasonRenamed && e.What == "renamed from "+old })
			trouble := slices.ContainsFunc(events, func(e api.Event) bool {
				return e.Reason == api.ReasonProcessFailed || e.Reason == api.ReasonDiskWorkLost
			})
			if err != nil || told != (host == "a") || trouble {
				t.Errorf("events of host %s: %+v, %v", host, events, err)
			}
		}
		old = c.name
	}
}

// kept asks the guest for what Pair.Keep has stored.
func kept(ctx context.Context, t *testing.T, pair *pairlab.Pair) string {
	conn, err := pair.Dial(ctx)
	check(t, err)
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	fmt.Fprint(conn, "GET kept-by-the-lab\r\n")
	lines := bufio.NewScanner(conn)
	if lines.Scan(); lines.Text() != "$-1" { // the length of the value, or that there is none
		lines.Scan()
	}
	return lines.Text()
}

package main

import (
	"errors"
	"math/rand/v2"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/appliance/clock/discipline"
	"github.com/duet-ft/duet/appliance/clock/sntp"
	"github.com/duet-ft/duet/hvd/api"
)

// TestQuery asks a server that is an hour ahead, and one that isn't there.
func TestQuery(t *testing.T) {
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	go func() {
		buf := make([]byte, 512)
		for {
			n, from, err := conn.ReadFrom(buf)
			if err != nil {
				return
			}
			now := time.Now().Add(time.Hour)
			conn.WriteTo(sntp.Reply(buf[:n], sntp.Clock{Stratum: 2}, now, now), from)
		}
	}()
	a, err := query(t.Context(), conn.LocalAddr().String())
	if err != nil || (a.Offset-time.Hour).Abs() > a.Delay+time.Millisecond {
		t.Errorf("%+v, %v", a, err)
	}
	if _, err := query(t.Context(), "127.0.0.1:1"); err == nil {
		t.Error("nobody answers")
	}
}

func TestSources(t *testing.T) {
	if got := sources([]string{"b", "a"}); strings.Join(got, " ") != "b a" {
		t.Errorf("host.json's are %q", got)
	}
	if got := strings.Join(sources(nil), " "); !strings.Contains(got, "pool.ntp.org") {
		t.Errorf("without host.json: %q", got)
	}
}

// TestFollow checks that of two hosts one follows the other, never both or neither.
func TestFollow(t *testing.T) {
	for range 100 {
		a, b := &partner{id: rand.Uint32()}, &partner{id: rand.Uint32()}
		for _, c := range []struct{ a, b int }{{alone, alone}, {served, alone}, {alone, served}} {
			aFollows := c.a == alone && a.follow(sntp.Answer{Stratum: c.b, Reference: b.id}) == nil
			bFollows := c.b == alone && b.follow(sntp.Answer{Stratum: c.a, Reference: a.id}) == nil
			if aFollows == bFollows {
				t.Fatalf("strata %+v, identities %d and %d: follow %v and %v", c, a.id, b.id, aFollows, bFollows)
			}
		}
	}
}

// TestLone: a partner's own clock is told from all that a time server says.
func TestLone(t *testing.T) {
	for _, c := range []struct {
		a    answer
		want bool
	}{
		{answer{name: partnerName, Answer: sntp.Answer{Stratum: alone}}, true},
		{answer{name: partnerName, Answer: sntp.Answer{Stratum: served}}, false},
		{answer{name: partnerName, err: errors.New("no answer")}, false},
		{answer{name: "192.0.2.1", Answer: sntp.Answer{Stratum: alone}}, false},
	} {
		if c.a.lone() != c.want {
			t.Errorf("%+v: %v", c.a, !c.want)
		}
	}
}

func TestSentence(t *testing.T) {
	yes := func(names ...string) (list []answer) {
		for _, n := range names {
			list = append(list, answer{name: n})
		}
		return list
	}
	for _, c := range []struct {
		d       discipline.Decision
		answers []answer
		want    string
		good    bool
	}{
		{discipline.Decision{Rate: 12.34e-6}, []answer{{err: errors.New("no")}}, "no time server answers; the clock runs on, it is made to run 12.3 ppm faster than by itself", true},
		{discipline.Decision{}, yes("a", "b"), "the 2 time servers that answer don't agree, and the clock follows none of them", false},
		{discipline.Decision{Known: true, Offset: -3 * time.Hour, Left: true}, yes("a"), "3h0m0s ahead, which is too much to be corrected while VMs run: drain this host and restart it", false},
		{discipline.Decision{Known: true, Offset: 20 * time.Second}, yes("a"), "20s behind; corrected slowly, as VMs run, within 12h0m0s", false},
		{discipline.Decision{Known: true, Offset: 900 * time.Microsecond, Servers: []string{"a"}}, yes("a", "b"), "0.9 ms off, by 1 of 2 time servers; ", true},
		{discipline.Decision{Known: true, Offset: time.Hour, Step: time.Hour, Servers: []string{"partner"}}, yes("partner"), "0.0 ms off the partner's, as no time server answers", true},
	} {
		got, good := sentence(c.d, c.answers, len(c.d.Servers) == 1 && c.d.Servers[0] == partnerName)
		if !strings.HasPrefix(got, c.want) || good != c.good {
			t.Errorf("%q, %v; want %q", got, good, c.want)
		}
	}
	if f := findings(api.Clock{}, time.Now()); len(f) != 0 {
		t.Errorf("before anything is known: %+v", f)
	}
	if f := findings(api.Clock{Line: "x"}, time.Unix(0, 0)); len(f) != 1 || f[0].Grade != api.Missing || f[0].Line != "1970-01-01 00:00:00 UTC, x" {
		t.Errorf("%+v", f)
	}
}

// A guest with checkpoints has no position, and the clock must not be stepped under it either.
func TestGuestWithCheckpoints(t *testing.T) {
	if !mayHaveGuest(api.VM{VMState: api.VMState{Checkpoints: &api.Checkpoints{}}}) || mayHaveGuest(api.VM{CPUs: 4}) {
		t.Error("a running guest isn't told from a stopped one")
	}
}

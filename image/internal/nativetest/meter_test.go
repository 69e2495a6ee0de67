package nativetest

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/duet-ft/duet/image/internal/modelguest"
	"github.com/duet-ft/duet/image/lab"
	"github.com/duet-ft/duet/image/pairlab"
)

// usage is the processor time of each host's programs, and that of the lab: this process and the
// hosts' inits. istgt's is in neither.
type usage struct{ a, b, lab time.Duration }

func usageOf(t testing.TB, pair *pairlab.Pair) usage {
	t.Helper()
	var own syscall.Rusage
	a, initA, errA := pair.Host("a").Native().ProcessorTime()
	b, initB, errB := pair.Host("b").Native().ProcessorTime()
	check(t, errA, errB, syscall.Getrusage(syscall.RUSAGE_SELF, &own))
	return usage{a, b, initA + initB + time.Duration(own.Utime.Nano()+own.Stime.Nano())}
}

func (u usage) since(before usage) usage {
	return usage{u.a - before.a, u.b - before.b, u.lab - before.lab}
}

// report gives the times as multiples of per. The unit has a %s for whose time it is.
func (u usage) report(b *testing.B, per float64, unit string) {
	for who, used := range map[string]time.Duration{"a": u.a, "b": u.b, "lab": u.lab} {
		b.ReportMetric(float64(used)/per, fmt.Sprintf(unit, who))
	}
}

func station(n int) modelguest.Station {
	mac, _ := net.ParseMAC(lab.MAC(n)) // it is well formed
	return modelguest.Station{MAC: [6]byte(mac), IP: netip.MustParseAddr(lab.IP(n)).As4()}
}

// newCard plugs a client into the bridge of host a of a fast pair.
func newCard(pair *pairlab.Pair) *modelguest.Card { return newCardOn(pair, "a") }

func newCardOn(pair *pairlab.Pair, host string) *modelguest.Card {
	const number = 20
	return modelguest.NewCard(station(number), station(pairlab.GuestNumber), pair.Host(host).Native().Ends.Clients)
}

// session is a connection to a model guest, for commands whose replies are one line.
type session struct {
	conn    net.Conn
	replies *bufio.Reader
}

func dial(ctx context.Context, t testing.TB, connect func(context.Context) (net.Conn, error)) session {
	t.Helper()
	conn, err := connect(ctx)
	check(t, err)
	context.AfterFunc(ctx, func() { conn.Close() })
	return session{conn, bufio.NewReader(conn)}
}

func (s session) do(command string) (string, error) {
	if _, err := fmt.Fprintln(s.conn, command); err != nil {
		return "", err
	}
	reply, err := s.replies.ReadString('\n')
	return strings.TrimSpace(reply), err
}

func (s session) expect(command, want string) error {
	reply, err := s.do(command)
	if err == nil && reply != want {
		err = fmt.Errorf("%s: %q, want %q", command, reply, want)
	}
	return err
}

// checkNoDivergence asks the hosts that are on.
func checkNoDivergence(ctx context.Context, t testing.TB, pair *pairlab.Pair) {
	t.Helper()
	for _, host := range pairlab.Names {
		if pair.Host(host).Off() != nil {
			continue
		}
		if events, err := pair.Divergences(ctx, host); err != nil || len(events) > 0 {
			t.Errorf("divergences on host %s: %v, %v", host, events, err)
		}
	}
}

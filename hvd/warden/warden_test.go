package warden

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/hostkey"
	"github.com/duet-ft/duet/hvd/internal/vmsock"
	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/tap/filter"
	"github.com/duet-ft/duet/hvd/volume"
)

// lonely is the warden of a paired host that hasn't looked at its volume.
func lonely(t testing.TB) *Warden {
	peer := &hostcfg.Peer{Name: "b", Key: hex.EncodeToString(hostkey.New().Public().(ed25519.PublicKey))}
	return New(Config{
		Name: "db", HostConfig: filepath.Join(t.TempDir(), "host.json"), Key: hostkey.New(), RunDir: t.TempDir(), Out: io.Discard,
		Host: &hostcfg.Config{
			Name: "a", Peer: peer, Token: "hidden token",
			Volume: &hostcfg.Volume{Portal: "192.0.2.5:3260", Target: "iqn.test:t", User: "hidden user", Secret: "hidden secret", TargetSecret: "hidden, too"},
		},
	})
}

func clientOf(t *testing.T, w *Warden) *Client {
	t.Helper()
	c, both, err := w.Beside()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { both.Close() })
	return c
}

func TestHelloHasNoSecret(t *testing.T) {
	w := lonely(t)
	hello, err := clientOf(t, w).Hello(t.Context())
	b, _ := json.Marshal(hello)
	if err != nil || bytes.Contains(b, []byte("hidden")) || hello.Host.Volume.Portal != "192.0.2.5:3260" || !hello.Host.Key.Equal(w.cfg.Key.Public()) {
		t.Errorf("%s, %v", b, err)
	}
}

// TestSignsForOlderPartner: the host's key signs handshakes only as long as the partner's release needs that.
func TestSignsForOlderPartner(t *testing.T) {
	w := lonely(t)
	c, handshake := clientOf(t, w), []byte(strings.Repeat(" ", 64)+"TLS 1.3, server CertificateVerify\x00")
	for _, jails := range []bool{false, true, false} {
		if err := hostcfg.StorePartner(w.cfg.HostConfig, *w.cfg.Host.Peer, hostcfg.Abilities{Jails: jails}); err != nil {
			t.Fatal(err)
		}
		signature, err := c.Sign(handshake)
		if signed := err == nil && ed25519.Verify(w.cfg.Key.Public().(ed25519.PublicKey), handshake, signature); signed == jails || c.Needed() == jails {
			t.Errorf("the partner accepts deputies: %v; signed: %v, %v", jails, signed, err)
		}
	}
}

// TestSockets: the daemon reaches the process by a socket that the warden has made, for as long as the process holds it.
func TestSockets(t *testing.T) {
	w := lonely(t)
	c := clientOf(t, w)
	l, err := c.Listen()
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(w.cfg.RunDir, vmsock.APIName)
	conn, err := net.Dial("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	conn.Close()
	l.Close()
	if err := c.SaveRecord(api.GuestRecord{UUID: "u"}); err != nil || vmsock.LoadRecord(w.cfg.RunDir).UUID != "u" {
		t.Error(err)
	}
	// The warden closes its own copy of the socket once it has sent it, which may be after it has answered the next call.
	for limit, tick := time.After(5*time.Minute), time.Tick(10*time.Millisecond); !errors.Is(err, syscall.ECONNREFUSED); {
		select {
		case <-tick:
		case <-limit:
			t.Fatalf("a socket that the process has closed: %v", err)
		}
		if conn, err = net.Dial("unix", path); err == nil {
			conn.Close()
		}
	}
}

// TestCancel: a call whose caller gives up returns only when the warden has given up, too.
func TestCancel(t *testing.T) {
	w := lonely(t)
	ctx, cancel := context.WithCancel(t.Context())
	w.cfg.Knock = func(ctx context.Context, _ netip.AddrPort) error {
		cancel()
		<-ctx.Done()
		return errors.New("given up")
	}
	if err := clientOf(t, w).Knock(ctx, netip.AddrPort{}); err == nil || err.Error() != "given up" {
		t.Error(err)
	}
}

// TestManyCalls: calls beyond the limit wait, and can all be given up. Neither they nor a long question cost the process its warden.
func TestManyCalls(t *testing.T) {
	w := lonely(t)
	ctx, cancel := context.WithCancel(t.Context())
	var open atomic.Int64
	w.cfg.Knock = func(ctx context.Context, _ netip.AddrPort) error {
		defer open.Add(-1)
		switch n := open.Add(1); {
		case n == maxCalls-1:
			cancel()
		case n > maxCalls:
			t.Errorf("%d calls are under way", n)
		}
		<-ctx.Done()
		return nil
	}
	c := clientOf(t, w)
	var all sync.WaitGroup
	for range 10 * maxCalls {
		all.Go(func() { _ = c.Knock(ctx, netip.AddrPort{}) })
	}
	all.Wait()
	if err := c.SaveRecord(api.GuestRecord{UUID: strings.Repeat("u", maxQuestion)}); err == nil {
		t.Error("a long record is taken")
	}
	if _, err := c.Now(); err != nil {
		t.Error(err)
	}
}

func TestFailuresKeepTheirKind(t *testing.T) {
	for _, cause := range append(slices.Clone(known), &iscsi.LoginError{Class: 2, Detail: 1}) {
		f := &failure{}
		err := json.Unmarshal(encodeFailure(fmt.Errorf("volume: %w", cause)), f)
		if err != nil || f.Error() != "volume: "+cause.Error() || !errors.Is(f, cause) && !(errors.Is(f, iscsi.ErrAuth) && iscsi.Barred(f)) {
			t.Errorf("%v: %+v, %v", cause, f, err)
		}
	}
}

// TestRulesFollowPartner: the filter guards the partner's addresses, and drops a router's frames only when a definition could permit them.
func TestRulesFollowPartner(t *testing.T) {
	w := lonely(t)
	at := hostcfg.Station{MAC: "02:00:00:00:01:02", Addresses: []string{"192.0.2.12", "fe80::12"}}
	for _, c := range []struct{ jails, defined, router bool }{{false, false, true}, {true, false, false}, {true, true, true}} {
		if err := hostcfg.StorePartnerAt(w.cfg.HostConfig, *w.cfg.Host.Peer, hostcfg.Abilities{Jails: c.jails}, at); err != nil {
			t.Fatal(err)
		}
		w.def.Store(&volume.Definition{Router: c.defined, Addresses: []string{"192.0.2.20"}})
		w.learnNetwork()
		r := w.network.rules.Load()
		if r.Router != c.router || r.HostMACs[0] != parseMAC(at.MAC) || r.Hosts[1].String() != "fe80::12" || r.Own[0].String() != "192.0.2.20/32" {
			t.Errorf("%+v: %+v", c, r)
		}
	}
}

// TestGateway: a guest may not speak for the hosts' router, unless it is that router, or the router has failed.
func TestGateway(t *testing.T) {
	gateway, own, other := net.ParseIP("192.0.2.1"), filter.MAC{2, 1}, filter.MAC{2, 2}
	for _, c := range []struct {
		mac     filter.MAC
		state   int
		guarded bool
	}{{other, netlink.NUD_STALE, true}, {own, netlink.NUD_REACHABLE, false}, {other, netlink.NUD_FAILED, false}} {
		r := &filter.Rules{Cards: []filter.Card{{MAC: own}}}
		addNeighbours(r, []netlink.Route{{Gw: gateway}}, []netlink.Neigh{{IP: gateway, HardwareAddr: c.mac[:], State: c.state}})
		if len(r.Gateways) > 0 != c.guarded {
			t.Errorf("%+v: %v", c, r.Gateways)
		}
	}
}

// FuzzCalls gives the warden what a process may send. The calls that would open a socket of this computer are left out.
func FuzzCalls(f *testing.F) {
	w := lonely(f)
	harmless := []byte{byte(callHello), byte(callNow), byte(callRecord), byte(callDeputy), byte(callSign), byte(callLinkLocals)}
	for i, body := range []string{`{}`, `null`, `{"uuid": "u"}`, `"AAAA"`, `"AAAA"`, `"lo"`} {
		f.Add(append(binary.LittleEndian.AppendUint32([]byte{harmless[i], 1, 0, 0, 0}, uint32(len(body))), body...))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := readMessage(bytes.NewReader(b), maxQuestion)
		if err != nil || !slices.Contains(harmless, m.kind) {
			return
		}
		a := w.answer(t.Context(), w.handlers[m.kind], m)
		if a.number != m.number || !json.Valid(a.body) || bytes.Contains(a.body, []byte("hidden")) && !bytes.Contains(b, []byte("hidden")) {
			t.Fatalf("%+v", a)
		}
	})
}

// TestMirrorStaysOutside: the jailed process learns neither the mirror's socket nor its witness, and
// its guest can't speak for the witness.
func TestMirrorStaysOutside(t *testing.T) {
	w := lonely(t)
	host := w.cfg.Host
	host.Mirror = &hostcfg.Mirror{ID: "8f14e45fceea167a5a36dedd4bea2543", Witness: &hostcfg.Witness{Address: "192.0.2.7:7444", Code: "hidden"}}
	host.Volume = host.MirrorVolume()
	gate, err := iscsi.NewGate(w.login("", [6]byte{}), iscsi.Grant{Ports: []iscsi.Port{{Initiator: "iqn.a"}}}, w.refused)
	if err != nil {
		t.Fatal(err)
	}
	w.gate = gate
	if got := w.portals(); got[0].String() != "192.0.2.7" {
		t.Errorf("guarded addresses: %v", got)
	}
	hello, err := clientOf(t, w).Hello(t.Context())
	if b, _ := json.Marshal(hello); err != nil || bytes.Contains(b, []byte("hidden")) || bytes.Contains(b, []byte("mirror.d")) {
		t.Errorf("%s, %v", b, err)
	}
}

package daemon

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/ftlink/session"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/define"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/hostkey"
	"github.com/duet-ft/duet/image/tier"
)

// pairOf are two hosts whose own session runs over loopback. Only a has the volume.
func pairOf(t *testing.T) (a, b *host) {
	t.Helper()
	keys := map[string]ed25519.PrivateKey{"a": hostkey.New(), "b": hostkey.New()}
	address := map[string]netip.Addr{}
	for i, name := range []string{"a", "b"} {
		address[name] = netip.AddrFrom4([4]byte{127, byte(os.Getpid() >> 8), byte(os.Getpid()), byte(10 + i)})
	}
	make := func(name, peer, more string) *host {
		h := newHost(t, fmt.Sprintf(`{"name": %q, "peer": {"name": %q, "key": "%x"}, "token": "s3cret"%s}`, name, peer, keys[peer].Public(), more))
		if err := hostkey.Store(h.opt.Key, keys[name]); err != nil {
			t.Fatal(err)
		}
		h.opt.Link = func(ctx context.Context, cfg session.Config) error {
			cfg.Direct = session.PathConfig{Local: address[name], Peer: netip.AddrPortFrom(address[peer], 0)}
			return link.Dial(ctx, cfg)
		}
		h.at = address[name].String()
		h.opt.Addresses = func() []string { return []string{h.at} }
		h.opt.Listen = func(bool) (net.Listener, error) {
			l, err := net.Listen("tcp", net.JoinHostPort(h.at, strconv.Itoa(api.Port)))
			if err == nil {
				h.addr <- l.Addr().String()
			}
			return l, err
		}
		return h
	}
	return make("a", "b", `, "volume": {"portal": "192.0.2.1", "target": "iqn.2026-01.example:duet", "lun": 0}`), make("b", "a", "")
}

// both are two hosts on one volume; on b there is a copy of each VM, which follows.
func both(t *testing.T) (a, b *host) {
	t.Helper()
	a, b = pairOf(t)
	b.mem = a.mem
	b.write(t, strings.Replace(string(b.config(t)), "}, ", `}, "volume": {"portal": "192.0.2.1", "target": "iqn.2026-01.example:duet", "lun": 0}, `, 1))
	b.opt.Command = func(c Child) (string, []string) {
		return os.Args[0], []string{"fake-vm", c.Name, c.RunDir, "secondary"}
	}
	return a, b
}

// TestPartnerThatTakesNothing passes things on to a host whose API takes nothing from its partner: actions go by the session, and for
// the rest people are told where to go.
func TestPartnerThatTakesNothing(t *testing.T) {
	a, b := both(t)
	if _, err := define.Create(deadline(t), a.format(t), definition("db", 64)); err != nil {
		t.Fatal(err)
	}
	a.opt.Addresses = func() []string { return nil }
	a.start(t)
	b.start(t)
	c, ctx := b.client(t, "s3cret"), deadline(t)
	b.eventually(t, "b knows that VM db runs on a", func() bool {
		s, err := c.Status(ctx)
		return err == nil && len(s.VMs) == 1 && s.VMs[0].RunsOn == "a" && s.Partner != nil && s.Host.Session == "ok"
	})
	if o, err := c.Act(ctx, "db", "stop"); err != nil || o.Line != "is switched off" {
		t.Errorf("stop: %+v, %v", o, err)
	}
	const want = "VM db runs on host a: ask that host"
	_, console := c.OpenConsole(ctx, "db")
	_, vsock := c.Vsock(ctx, "db", 7)
	for what, err := range map[string]error{"test-failover": c.TestFailover(ctx, "db"), "console": console, "vsock": vsock} {
		if err == nil || err.Error() != want {
			t.Errorf("%s: %v, want %s", what, err, want)
		}
	}
}

// TestPassedOn asks host b for what host a's VM does: b passes it on, known by its key.
func TestPassedOn(t *testing.T) {
	a, b := both(t)
	onB := follower(t, a, b)
	onA, ctx := a.client(t, "s3cret"), deadline(t)
	b.eventually(t, "b knows that VM db runs on a", func() bool {
		s, err := onB.Status(ctx)
		return err == nil && len(s.VMs) == 1 && s.VMs[0].Role == "secondary" && s.VMs[0].RunsOn == "a" && slices.Contains(s.VMs[0].Can, "console")
	})
	if o, err := onB.Act(ctx, "db", "start"); err != nil || o.Line != "runs on host a already" {
		t.Errorf("start: %+v, %v", o, err)
	}
	if o, err := onB.Act(ctx, "db", "stop"); err != nil || o.Line != "is switched off" || o.Role != "standby" {
		t.Errorf("stop: %+v, %v", o, err)
	}
	// These have a VM leave the host that is asked: passed on, they would bring it here.
	for _, action := range []string{"switchover", "test-failover"} {
		var refused *api.Error
		if _, err := onB.Act(ctx, "db", action); !errors.As(err, &refused) || refused.Status != 409 || !strings.HasPrefix(refused.Line, "VM db runs on host a: ask that host") {
			t.Errorf("%s: %v, want a refusal", action, err)
		}
	}
	useStreams(t, onB)
	conn, err := onB.OpenConsole(ctx, "db")
	if err != nil {
		t.Fatal(err)
	}
	conn.Close()
	if text, err := onB.Console(ctx, "db"); err != nil || string(text) != "db login: " {
		t.Errorf("the last output: %q, %v", text, err)
	}
	if tape, err := onB.Record(ctx, "db", time.Second); err == nil {
		tape.Close()
		t.Error("a recording of a process that makes none")
	}
	mayNot(t, a, b, onA)
}

// mayNot has host b try on a what is for a's own users.
func mayNot(t *testing.T, a, b *host, onA *api.Client) {
	t.Helper()
	key, err := hostkey.Load(b.opt.Key)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := hostkey.Certificate(key)
	if err != nil {
		t.Fatal(err)
	}
	stranger, err := hostkey.Certificate(hostkey.New())
	if err != nil {
		t.Fatal(err)
	}
	ctx := deadline(t)
	for _, c := range []struct {
		cert tls.Certificate
		path string
		want int
	}{
		{cert, "POST /v1/vms/db/stop", 200},
		{stranger, "POST /v1/vms/db/stop", 401},
		{cert, "POST /v1/vms/db/force-start", 401},
		{cert, "DELETE /v1/vms/db", 401},
		{cert, "GET /v1/host", 401},
		{cert, "GET /v1/vms", 401},
		{cert, "GET /v1/backup", 401},
		{cert, "POST /v1/vms/db/disks/root", 401},
		{cert, "POST /v1/host/drain", 401},
	} {
		as := api.Dial(api.Config{Address: a.at, Certificate: &c.cert})
		method, path, _ := strings.Cut(c.path, " ")
		r, err := as.Send(ctx, method, path)
		if err != nil {
			t.Fatal(err)
		}
		r.Body.Close()
		as.Close()
		if r.StatusCode != c.want {
			t.Errorf("%s: status %d, want %d", c.path, r.StatusCode, c.want)
		}
	}
	if _, err := onA.Host(ctx); err != nil {
		t.Errorf("by the token: %v", err)
	}
}

// TestPartnerTells has two hosts know of each other, and one of them die.
func TestPartnerTells(t *testing.T) {
	a, b := pairOf(t)
	a.format(t)
	a.join(t)
	a.start(t)
	end := b.start(t)
	onA, onB, ctx := a.client(t, "s3cret"), b.client(t, "s3cret"), deadline(t)
	a.eventually(t, "the volume is there", func() bool { _, err := onA.VMs(ctx); return err == nil })
	if _, err := onA.Create(ctx, definition("db", 256)); err != nil {
		t.Fatal(err)
	}
	a.eventually(t, "b knows of a's VM", func() bool {
		s, err := onB.Status(ctx)
		return err == nil && s.Partner != nil && s.Partner.Name == "a" && s.Partner.Version == "1" && len(s.Partner.VMs) == 1 && s.Partner.VMs[0].Live
	})
	a.eventually(t, "a knows what b lacks", func() bool {
		s, err := onA.Status(ctx)
		return err == nil && s.Partner != nil && strings.HasPrefix(s.Partner.Trouble, "no volume: host.json names none") && s.Host.SessionSince != nil
	})
	giveOrders(t, b, onB)
	end()
	a.eventually(t, "a says that b is gone", func() bool {
		s, err := onA.Status(ctx)
		return err == nil && s.Host.Session != "ok" && s.Partner != nil // which tells where b's page was
	})
}

// giveOrders has b's users do things to a's VM.
func giveOrders(t *testing.T, b *host, onB *api.Client) {
	t.Helper()
	ctx := deadline(t)
	if err := onB.PartnerAct(ctx, "db", "stop"); err != nil {
		t.Errorf("stop: %v", err)
	}
	for _, c := range []struct{ vm, action, want string }{
		{"db", "switchover", "host a: "},
		{"none", "stop", `host a: there is no VM "none"`},
		{"db", "start", "a partner can't be told to start a VM"},
	} {
		if err := onB.PartnerAct(ctx, c.vm, c.action); err == nil || !strings.HasPrefix(err.Error(), c.want) {
			t.Errorf("%s %s: %v", c.action, c.vm, err)
		}
	}
}

// TestApart has a partner that uses another volume: nothing can be protected, and people are told why.
func TestApart(t *testing.T) {
	h := newHost(t, goodConfig)
	own := h.format(t).ID().String()
	d := h.startInstance(t)
	h.eventually(t, "the volume is there", func() bool { return d.monitor.Host(t.Context()).Volume == "ok" })
	for _, volume := range []string{"", own, "another"} {
		h.hear(t, link.Message{State: &api.Partner{Volume: volume, CPUs: 1}})
		if got := d.monitor.Host(t.Context()).Trouble; strings.HasPrefix(got, "host b uses another volume (another) than this host ("+own) != (volume == "another") {
			t.Errorf("volume %q: %q", volume, got)
		}
	}
	if got := d.monitor.Self(t.Context()).Volume; got != own {
		t.Errorf("the partner is told of volume %q", got)
	}
}

// TestPage logs in with the password in the file, as of now, and compares the certificate with what the screen shows.
func TestPage(t *testing.T) {
	h := newHost(t, goodConfig)
	d := h.startInstance(t)
	if got := d.identity.Password(); got != "" {
		t.Errorf("without a file the password is %q", got)
	}
	if err := os.WriteFile(h.opt.Password, []byte("abcd\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if got := d.identity.Password(); got != "abcd" {
		t.Errorf("the password is %q", got)
	}
	sum, err := hex.DecodeString(d.identity.Credentials().SHA256)
	if err != nil || len(sum) != 32 || bytes.Equal(d.identity.Certificate.Certificate[0], d.identity.Credentials().Browsers.Certificate[0]) {
		t.Errorf("the certificate's fingerprint is %q", d.identity.Credentials().SHA256)
	}
	h.eventually(t, "the screen shows the certificate", func() bool {
		h.mu.Lock()
		defer h.mu.Unlock()
		return strings.Contains(h.screen, "certificate  "+d.identity.Credentials().SHA256)
	})
	if s := d.monitor.Status(deadline(t)); s.Grade == api.Fine || s.Sentence == "" {
		t.Errorf("a host without its partner says %+v", s)
	}
}

// TestSpeeds measures the link and the volume of one host, and what the other one lacks. Neither the session nor the volume is harmed.
func TestSpeeds(t *testing.T) {
	tier.In(t, "slow")
	a, b := pairOf(t)
	a.format(t)
	a.join(t)
	a.start(t)
	b.start(t)
	onA, onB, ctx := a.client(t, "s3cret"), b.client(t, "s3cret"), deadline(t)
	var before api.Host
	a.eventually(t, "a has session and volume", func() bool {
		before, _ = onA.Host(ctx)
		return before.Session == "ok" && before.Volume == "ok"
	})
	for _, c := range []struct {
		on         *api.Client
		part, want string
	}{{onA, api.TestLink, "Mbit/s"}, {onA, api.TestVolume, "MB/s"}, {onB, api.TestVolume, "not measured"}} {
		if f, err := c.on.Speed(ctx, c.part); err != nil || f.What != c.part || !strings.Contains(f.Line, c.want) {
			t.Errorf("%s: %+v, %v", c.part, f, err)
		}
	}
	if after, err := onA.Host(ctx); err != nil || !after.SessionSince.Equal(*before.SessionSince) {
		t.Errorf("the session is %q since %v: %v", after.Session, after.SessionSince, err)
	}
	if _, err := onA.Speed(ctx, "fan"); err == nil {
		t.Error("a fan was measured")
	}
}

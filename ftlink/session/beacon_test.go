package session

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/duet-ft/duet/ftlink/nic/nictest"
	"github.com/duet-ft/duet/image/tier"
	"github.com/vishvananda/netlink"
)

// TestBeacons runs a pair over two virtual cables, as on two hosts: link-local
// addresses, the peer found by beacons, and the cable pulled. It needs a
// network namespace, which it makes for itself.
func TestBeacons(t *testing.T) {
	tier.In(t, "slow")
	if !nictest.Alone(t) {
		return
	}
	nictest.Cable(t, "direct")
	nictest.Cable(t, "manage")
	a, b, ha, hb := configs()
	a.Direct, b.Direct = PathConfig{Interface: "direct0"}, PathConfig{Interface: "direct1"}
	a.Management, b.Management = PathConfig{Interface: "manage0"}, PathConfig{Interface: "manage1"}
	a.Stall, b.Stall = 2*time.Second, 2*time.Second
	la, _ := start(t, a)
	lb, _ := start(t, b)
	ca := ha.want(t, "up").conn
	until(t, "the stream goes over the cable", func() bool { return ca.Path() == Direct }) // which may come up later than the other one
	cb := hb.want(t, "up").conn
	beats(t, la, lb, ha, hb, Direct, Management)
	all := func(p *path) bool { return p.audience(true).Addr().IsMulticast() }
	for _, p := range slices.Concat(la.paths[:], lb.paths[:]) {
		until(t, "no other machine gets beacons", func() bool { return !all(p) })
		if p.audience(true) != p.peerAddr() || !p.audience(false).Addr().IsMulticast() {
			t.Errorf("beacons go to %v, without a stream to %v; the peer is at %v", p.audience(true), p.audience(false), p.peerAddr())
		}
	}
	for len(ha.events)+len(hb.events) > 0 { // what happened so far
		select {
		case <-ha.events:
		case <-hb.events:
		}
	}

	talk := func(c *Conn, to *recorder, text string) {
		t.Helper()
		if err := c.Send(control1(text)); err != nil {
			t.Fatal(err)
		}
		if e := to.want(t, "frame"); e.payload != text {
			t.Errorf("frame %q, want %q", e.payload, text)
		}
	}
	both := func(over Path) {
		t.Helper()
		for _, r := range []*recorder{ha, hb} {
			if e := r.want(t, "via"); e.path != over {
				t.Errorf("the stream goes over %v, want %v", e.path, over)
			}
		}
	}

	// The cable is pulled, and what is sent then comes over the other path, on the same
	// stream.
	nictest.Set(t, "direct0", netlink.LinkSetDown)
	talk(ca, hb, "after the cut")
	talk(cb, ha, "too")
	if ca.Path() != Management || cb.Path() != Management {
		t.Errorf("the stream goes over %v, and %v", ca.Path(), cb.Path())
	}
	beats(t, la, lb, ha, hb, Management)
	until(t, "beacons look for the peer where it is silent", func() bool { return all(la.paths[0]) && all(lb.paths[0]) })
	before := la.Stats().Direct.Received

	// And put back.
	nictest.Set(t, "direct0", netlink.LinkSetUp)
	both(Direct)
	talk(ca, hb, "after the repair")
	beats(t, la, lb, ha, hb, Direct, Management)
	s := la.Stats()
	if s.Streams != 1 {
		t.Errorf("%d streams, want one all the while", s.Streams)
	}
	if s.Direct.Received == before || s.Direct.Unverified != 0 || s.Management.Unverified != 0 {
		t.Errorf("stats %+v", s)
	}

	// With no way at all the stream ends, and a new one begins on the first that is there.
	nictest.Set(t, "direct0", netlink.LinkSetDown)
	nictest.Set(t, "manage0", netlink.LinkSetDown)
	for _, r := range []*recorder{ha, hb} {
		if e := r.want(t, "down"); !errors.Is(e.err, ErrLost) {
			t.Errorf("down: %v", e.err)
		}
	}
	nictest.Set(t, "manage0", netlink.LinkSetUp)
	both(Management)
}

// beats waits until a heartbeat sent now has come through each of the paths,
// both ways.
func beats(t *testing.T, la, lb *Link, ha, hb *recorder, paths ...Path) {
	t.Helper()
	nonce := fmt.Sprint("beat ", la.Stats().Direct.Sent, paths)
	missing := map[string]bool{}
	for _, p := range paths {
		missing["alpha "+p.String()], missing["beta "+p.String()] = true, true
	}
	until(t, "heartbeats", func() bool {
		for _, l := range []*Link{la, lb} {
			if err := l.SendHeartbeat([]byte(nonce)); err != nil {
				t.Fatal(err)
			}
		}
		for who, r := range map[string]*recorder{"alpha": ha, "beta": hb} {
			for _, p := range r.heartbeats(nonce) {
				delete(missing, who+" "+p.String())
			}
		}
		return len(missing) == 0
	})
}

// heartbeats takes the paths on which a payload came, and leaves what isn't a
// heartbeat in the queue.
func (r *recorder) heartbeats(payload string) []Path {
	var paths []Path
	for range len(r.events) {
		e := <-r.events
		if e.what != "heartbeat" {
			r.events <- e
		} else if e.payload == payload {
			paths = append(paths, e.path)
		}
	}
	return paths
}

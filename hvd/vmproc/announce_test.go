package vmproc

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/internal/detour"
	"github.com/duet-ft/duet/hvd/machine"
)

var (
	ownCard   = wire.Station{MAC: [6]byte{2, 0, 0, 0, 0, 1}}
	container = wire.Station{MAC: [6]byte{2, 0x42, 0, 0, 0, 9}}
	// The same in a VLAN that the guest tags itself.
	taggedCard      = wire.Station{MAC: ownCard.MAC, VLAN: 7}
	taggedContainer = wire.Station{MAC: container.MAC, VLAN: 7}
)

func frameFrom(s wire.Station) []byte {
	return board.Tagged(slices.Concat([]byte("\xff\xff\xff\xff\xff\xff"), s.MAC[:], []byte{0x88, 0xb5}, make([]byte, 46)), s.VLAN)
}

// bridging is a guest that has sent from those addresses. Its definition doesn't say that it may.
func bridging(p *Process, from ...wire.Station) *rim {
	p.def.MAC = "02:00:00:00:00:01"
	r := p.surround(&guest{}).rim
	for _, s := range from {
		r.Sent(frameFrom(s))
	}
	return r
}

func wantAnnounced(t *testing.T, r *rim, want ...wire.Station) {
	t.Helper()
	var got []wire.Station
	for _, f := range r.announcer.frames() {
		got = append(got, wire.Station{MAC: [6]byte(f[6:]), VLAN: board.VLANOf(f)})
	}
	if !slices.Equal(got, want) {
		t.Errorf("announced are %x, want %x", got, want)
	}
}

func TestBridgedAddressesAreAnnounced(t *testing.T) {
	group := wire.Station{MAC: [6]byte{1, 0, 0x5e}}
	r := bridging(&Process{life: t.Context()}, ownCard, taggedCard, container, container, taggedContainer, group, wire.Station{})
	wantAnnounced(t, r, ownCard, taggedCard, container, taggedContainer)

	r.input(event.Entry{Kind: event.Frame, Data: detour.Marked(frameFrom(container))})
	wantAnnounced(t, r, ownCard, taggedCard, container, taggedContainer)
	for _, f := range [][]byte{frameFrom(container), frameFrom(taggedCard), {1}} {
		r.Received(f)
	}
	wantAnnounced(t, r, ownCard, taggedCard, taggedContainer)
}

func TestLongestSilentAddressIsDropped(t *testing.T) {
	r := bridging(&Process{life: t.Context()}, container, taggedContainer)
	for i := range maxStations - 1 {
		r.Sent(frameFrom(container))
		r.Sent(frameFrom(wire.Station{MAC: [6]byte{6, byte(i >> 8), byte(i)}}))
	}
	if all := r.p.stations.all(); len(all) != maxStations || !slices.Contains(all, container) || slices.Contains(all, taggedContainer) {
		t.Errorf("%d addresses, from %x on", len(all), all[0])
	}
}

func TestStateTransferCarriesAddresses(t *testing.T) {
	from := &sender{g: bridging(&Process{life: t.Context()}, container, taggedCard).g}
	sent, err := from.state(nil, event.Base{}).Encode()
	if err != nil {
		t.Fatal(err)
	}
	const ofOlderRelease = `{"points":true,"answers":true,"booted":""}`
	for text, want := range map[string][]wire.Station{string(sent): {ownCard, container, taggedCard}, ofOlderRelease: {ownCard}} {
		s, err := wire.DecodeState[*machine.Snapshot]([]byte(text))
		if err != nil {
			t.Fatal(err)
		}
		to := bridging(&Process{life: t.Context()})
		to.g.inherit(s)
		wantAnnounced(t, to, want...)
	}
}

// announcedAt runs two series that overlap, and returns when the second one has sent.
func announcedAt(t *testing.T, trusted time.Duration, gate func(context.Context) error) (at []time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		r, begun, sent := bridging(&Process{life: t.Context()}), time.Now().Add(10*time.Second), make(chan time.Duration, 100)
		r.announcer.gate, r.announcer.send = gate, func([]byte) { sent <- time.Since(begun) }
		for _, d := range []time.Duration{10 * time.Second, 3 * time.Minute} {
			r.announcer.begin(t.Context(), trusted)
			time.Sleep(d)
		}
		for len(sent) > 0 {
			if d := <-sent; d >= 0 {
				at = append(at, d)
			}
		}
	})
	return at
}

func TestAnnouncementsLastAMinute(t *testing.T) {
	at := announcedAt(t, 0, func(context.Context) error { return nil })
	if n := len(at); n < 15 || n > 20 || at[0] != 0 || at[n-1] < time.Minute || at[n-1] > time.Minute+maxAnnounceGap {
		t.Errorf("announced at %v", at)
	}
}

func TestCutOffPrimaryAnnouncesNothing(t *testing.T) {
	closed := func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }
	if at := announcedAt(t, 0, closed); len(at) > 0 {
		t.Errorf("after a change of the uplink, announced at %v", at)
	}
	if at := announcedAt(t, trustedFor, closed); len(at) != 4 || at[3] > trustedFor {
		t.Errorf("after a takeover, announced at %v", at)
	}
}

// Draws come faster than a lagging secondary lets an announcement through the gate.
func TestRepeatedDrawsDoNotStarveTheAnnouncement(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const lag, draws = time.Second, 100
		var rounds atomic.Int64
		a := bridging(&Process{life: t.Context()}).announcer
		a.send = func([]byte) { rounds.Add(1) }
		a.gate = func(ctx context.Context) error {
			select {
			case <-time.After(lag):
			case <-ctx.Done():
			}
			return ctx.Err()
		}
		for range draws {
			a.reclaim(t.Context())
			time.Sleep(lag / 10)
		}
		if n := rounds.Load(); n < 5 || n > draws/10 {
			t.Errorf("%d rounds of announcements for %d draws", n, draws)
		}
	})
}

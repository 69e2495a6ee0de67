package warden

import (
	"bytes"
	"net"
	"net/netip"
	"slices"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/internal/offload"
	"github.com/duet-ft/duet/hvd/internal/offload/offloadtest"
	"github.com/duet-ft/duet/hvd/tap"
	"github.com/duet-ft/duet/hvd/volume"
)

// TestLargeFrames sends large frames between a guest and a tap on the same bridge. The filter
// judges them, lies are dropped and counted, and Linux segments as offload.Split does.
func TestLargeFrames(t *testing.T) {
	if !ownNetwork(t) {
		return
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(netlink.LinkAdd(&netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: hostcfg.Bridge, Flags: net.FlagUp}}))
	wire, err := tap.OpenOffloading("wire", hostcfg.Bridge)
	must(err)
	defer wire.Close()
	station := func(n byte) offloadtest.Station {
		return offloadtest.Station{MAC: [6]byte{2, n}, IP: netip.AddrFrom4([4]byte{192, 0, 2, n})}
	}
	guest, client, w := station(1), station(2), lonely(t)
	w.def.Store(&volume.Definition{Addresses: []string{guest.IP.String()}})
	c := clientOf(t, w)
	live := c.GoLiveWith(true)
	must(live.FramesErr)
	defer live.Frames.Close()
	waitTap(func(a *netlink.LinkAttrs) bool { return a.OperState != netlink.OperDown })
	message := func(h offload.Header, frame []byte) []byte {
		b := append(make([]byte, offload.Size), frame...)
		h.Put(b, frame)
		return b
	}
	// next skips what the host's own kernel sends.
	next := func(read func([]byte) (int, error)) (offload.Header, []byte) {
		for buf := make([]byte, offload.Size+offload.MaxFrame); ; {
			n, err := read(buf)
			if must(err); n > offload.Size+14 && buf[offload.Size+12] == 0x08 && buf[offload.Size+23] == 6 {
				return offload.Parse(buf), buf[offload.Size:n]
			}
		}
	}

	payload := bytes.Repeat([]byte("payload"), 9000)
	h, frame := offloadtest.TCP(guest, client, payload)
	for _, m := range [][]byte{
		message(offloadtest.TCP(station(3), client, payload)),
		message(offload.Header{Flags: h.Flags, Start: 14, Offset: 12}, frame[:100]), // would change the source address
		{1, 2, 3},
		message(h, frame),
	} {
		_, err := live.Frames.Write(m)
		must(err)
	}
	for i, want := range offload.Split(h, frame) {
		if h, got := next(wire.Read); h != (offload.Header{}) || !bytes.Equal(got, want) {
			t.Fatalf("segment %d has the header %+v and begins with\n%x, want\n%x", i, h, got[:54], want[:54])
		}
	}
	if u, err := c.Usage(); err != nil || u.FramesDropped != 3 {
		t.Errorf("%d frames are counted as dropped, want 3; %v", u.FramesDropped, err)
	}

	h, frame = offloadtest.TCP(client, guest, payload)
	must(wire.Write(message(h, frame)))
	if header, got := next(live.Frames.Read); header != h || !slices.Equal(got, frame) {
		t.Errorf("the guest got %d bytes with %+v, want %d with %+v", len(got), header, len(frame), h)
	}
}

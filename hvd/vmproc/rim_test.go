package vmproc

import (
	"context"
	"encoding/binary"
	"path/filepath"
	"testing"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/virtio/blk"
	"github.com/duet-ft/duet/hvd/virtio/vsock"
	"github.com/duet-ft/duet/hvd/virtio/vsock/mux"
	"github.com/duet-ft/duet/hvd/vm"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/hvd/warden"
)

// slowSync is a volume whose syncs wait for the test.
type slowSync struct {
	volume.Blocks
	asked, goOn chan struct{}
}

func (s slowSync) Sync(ctx context.Context) error {
	s.asked <- struct{}{}
	<-s.goOn
	return s.Blocks.Sync(ctx)
}

// liveRim is the rim of a live guest with one disk on a volume. What the host's end of vsock answers goes to toGuest.
func liveRim(t *testing.T, blocks volume.Blocks, toGuest func([]byte)) *rim {
	t.Helper()
	disk, err := volume.NewDiskIO(blocks, volume.Extent{Blocks: 64})
	if err != nil {
		t.Fatal(err)
	}
	p := guarded(t, warden.Config{})
	p.disks, p.def.Disks = []*volume.DiskIO{disk}, []volume.DiskDef{{Name: "root"}}
	g := p.surround(&guest{Engine: &vm.Engine{}})
	g.rim.disks.Online = func() bool { return true }
	if g.rim.mux, err = mux.Listen(filepath.Join(t.TempDir(), "vsock"), guestCID, toGuest); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(g.stop)
	g.rim.goLive(false)
	return g.rim
}

const guestCID = 3

// TestAllWaitsBehindFlush: a packet, a byte of vsock, a byte of the console and a picture each leave only when the volume has synced what the guest flushed before.
func TestAllWaitsBehindFlush(t *testing.T) {
	session := volume.NewMemory(64, volume.SectorSize).Session("a")
	if err := session.Join(t.Context()); err != nil {
		t.Fatal(err)
	}
	blocks, answered := slowSync{session, make(chan struct{}), make(chan struct{})}, make(chan struct{})
	r := liveRim(t, blocks, func([]byte) { close(answered) })
	for _, request := range []blk.Request{{Op: blk.OpWrite, Len: blk.SectorSize, Data: make([]byte, blk.SectorSize)}, {Op: blk.OpFlush}} {
		request.Told = true
		x := board.Effect{Kind: board.DiskRequest, Request: request}
		r.Made(x)
		r.Effect(x)
	}
	<-blocks.asked

	packet := make([]byte, vsock.HeaderSize) // of no connection, so that the host answers it
	binary.LittleEndian.PutUint64(packet, guestCID)
	binary.LittleEndian.PutUint64(packet[8:], mux.HostCID)
	barrier, passed := r.barriers.add()
	for n, x := range []board.Effect{
		{Kind: board.Frame, Data: make([]byte, 60)},
		{Kind: board.Vsock, Data: packet},
		{Kind: board.Console, Data: []byte("saved")},
		{Kind: board.Barrier, Data: barrier},
	} {
		if r.Effect(x); r.Unsaid() != n+1 {
			t.Errorf("an effect of kind %v doesn't wait for the volume", x.Kind)
		}
	}
	if got := r.console.Tail(); len(got) > 0 {
		t.Errorf("the console shows %q before the volume has synced", got)
	}

	close(blocks.goOn)
	r.disks.Drain(t.Context())
	<-answered
	<-passed
	if got := string(r.console.Tail()); got != "saved" || r.Unsaid() != 0 {
		t.Errorf("the volume has synced: the console shows %q, and %d effects still wait", got, r.Unsaid())
	}
}

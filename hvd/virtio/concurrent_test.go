package virtio_test

import (
	"encoding/json"
	"testing"

	"github.com/duet-ft/duet/hvd/virtio"
	"github.com/duet-ft/duet/hvd/virtio/blk"
	"github.com/duet-ft/duet/hvd/virtio/input"
)

// TestEndlessDriver: one that adds a chain for each that is taken can't keep the machine's lock.
func TestEndlessDriver(t *testing.T) {
	const total = 100
	r, sent := newRig(t, true), 0
	d := r.newNet(func([]byte) {
		if sent++; sent < total && r.add() {
			t.Fatal("a notification is asked for while the device works")
		}
	})
	r.drive(&d.Transport, 1, frame, 0)
	r.add()
	d.Notify(1)
	for before, more := 0, true; more; {
		if sent == before || sent-before > int(r.size) {
			t.Fatalf("%d frames in one call, from a ring of %d", sent-before, r.size)
		}
		before = sent
		more = r.dev.Poll()
	}
	if sent != total {
		t.Errorf("%d of %d frames were sent", sent, total)
	}
}

// TestFrameTakesTheWholeRing: the limit between two polls drops no frame, also after a restore.
func TestFrameTakesTheWholeRing(t *testing.T) {
	r := newRig(t, true)
	d := r.newNet(nil)
	r.drive(&d.Transport, 0, nil, 9)
	for i := range 4 {
		for range r.size {
			r.add()
		}
		if r.poll(); i == 3 {
			state, err := json.Marshal(d)
			r.must(err)
			d = r.newNet(nil)
			r.must(json.Unmarshal(state, d))
			d.Transport.Rescan()
		}
		if !d.Receive(frame) || r.waiting() > 0 {
			t.Fatalf("frame %d was dropped", i)
		}
	}
}

// TestPollEnds: chains that a device has no use for yet don't keep the host busy.
func TestPollEnds(t *testing.T) {
	ends := func(t *testing.T, r *rig) {
		t.Helper()
		r.dev.Rescan()
		r.dev.Poll() // this one may still find something
		if r.dev.Poll() {
			t.Fatal("Poll keeps asking for another call")
		}
	}
	t.Run("a ring too small for a report", func(t *testing.T) {
		r := newRig(t, true)
		d := input.New(virtio.Spec{}, r.bus)
		r.size = 2
		r.drive(&d.Transport, 0, nil, 8)
		r.add()
		r.add()
		d.Point(1, 1, 0)
		ends(t, r)
	})
	t.Run("a disk that takes nothing", func(t *testing.T) {
		r := newRig(t, true)
		d := r.newDisk()
		r.drive(&d.Transport, 0, getID, 21)
		d.Answer(blk.Nothing)
		r.add()
		r.add()
		ends(t, r)
		if d.Answer(blk.All); r.waiting() > 0 || !r.add() {
			t.Error("it doesn't resume")
		}
	})
}

// TestRescan: a checkpoint may fall between a chain and its notification, or its second look.
func TestRescan(t *testing.T) {
	r := newRig(t, true)
	r.drive(&r.newDisk().Transport, 0, getID, 21)
	r.add()
	if r.poll(); r.waiting() != 1 {
		t.Fatal("a queue was looked at without a reason")
	}
	r.dev.Rescan()
	if r.poll(); r.waiting() != 0 || r.interrupts != 1 {
		t.Errorf("%d chains wait, after %d interrupts", r.waiting(), r.interrupts)
	}
}

// TestSecondLookAfterIndexWraps: the index of the last second look comes round again.
func TestSecondLookAfterIndexWraps(t *testing.T) {
	r := newRig(t, true)
	d := r.newNet(nil)
	r.drive(&d.Transport, 0, nil, 2048)
	r.add()
	d.AwaitBuffers()
	for range 1 << 16 {
		d.Receive(frame)
		r.poll()
		r.add()
	}
	if !d.AwaitBuffers() {
		t.Error("a buffer that came without a notification isn't reported")
	}
}

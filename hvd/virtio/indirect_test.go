package virtio_test

import (
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/virtio"
	"github.com/duet-ft/duet/hvd/virtio/virtiotest"
)

const (
	tableAt                     = 0x40000
	chained, writable, indirect = 1, 2, 4
)

// startIndirect fills a table with n descriptors of 8 bytes, of which the last is writable.
func startIndirect(t *testing.T, n uint16) (e *echo, ring, table *virtiotest.Ring) {
	e, ring = start(t, all|virtio.FeatureIndirect)
	table = virtiotest.NewRing(t, ring.M, tableAt, n)
	for i := range n - 1 {
		table.PutDesc(i, bufAt+8*uint64(i), 8, chained, i+1)
	}
	table.PutDesc(n-1, bufAt, 8, writable, 0)
	ring.PutDesc(0, tableAt, 16*uint32(n), indirect, 0)
	return e, ring, table
}

// Each entry of the queue holds a request of any length. Without that, viostor has a depth of 3.
func TestIndirectChainsFillTheQueue(t *testing.T) {
	e, r, _ := startIndirect(t, virtio.MaxQueueSize)
	for head := range r.Size {
		r.PutDesc(head, tableAt, 16*virtio.MaxQueueSize, indirect|writable, 0) // that flag means nothing here
		r.Publish(head)
	}
	if found, enough := e.Room(0, 8, 64, memSize); found != 8 || !enough {
		t.Errorf("room in %d chains: %t", found, enough)
	}
	for head := range r.Size {
		if c, ok := e.Next(0, memSize); !ok || c.Head != head || len(c.Readable) != 255 || c.Readable[254].Addr != bufAt+8*254 || len(c.Writable) != 1 {
			t.Fatalf("chain %d: %+v: %s", head, c, e.Fault)
		}
	}
}

func TestIndirectBehindDirect(t *testing.T) {
	e, r, _ := startIndirect(t, 2)
	r.PutDesc(1, bufAt, 3, chained, 0)
	r.Publish(1)
	if c, _ := e.Next(0, memSize); virtio.Bytes(c.Readable) != 11 || virtio.Bytes(c.Writable) != 8 {
		t.Errorf("%+v: %s", c, e.Fault)
	}
}

func TestBadIndirectChains(t *testing.T) {
	for fault, spoil := range map[string]func(ring, table *virtiotest.Ring){
		"nested":          func(_, x *virtiotest.Ring) { x.PutDesc(1, tableAt, 16, indirect, 0) },
		"chained":         func(r, _ *virtiotest.Ring) { r.PutDesc(0, tableAt, 48, indirect|chained, 1) },
		"odd length":      func(r, _ *virtiotest.Ring) { r.PutDesc(0, tableAt, 49, indirect, 0) },
		"in a queue of 0": func(r, _ *virtiotest.Ring) { r.PutDesc(0, tableAt, 0, indirect, 0) },
		"in a queue of 2": func(r, _ *virtiotest.Ring) { r.PutDesc(0, tableAt, 32, indirect, 0) },
		"out of range":    func(r, _ *virtiotest.Ring) { r.PutDesc(0, memSize, 48, indirect, 0) },
		"longer":          func(_, x *virtiotest.Ring) { x.PutDesc(1, bufAt, 0, chained, 1) },
		"too many bytes":  func(_, x *virtiotest.Ring) { x.PutDesc(1, bufAt, 100, 0, 0) },
	} {
		e, r, table := startIndirect(t, 3)
		spoil(r, table)
		r.Publish(0)
		if _, ok := e.Next(0, 100); ok || !strings.Contains(e.Fault, fault) {
			t.Errorf("the fault is %q, want %q", e.Fault, fault)
		}
	}
}

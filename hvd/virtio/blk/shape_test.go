package blk

import (
	"encoding/binary"
	"encoding/json"
	"slices"
	"testing"

	"github.com/duet-ft/duet/hvd/virtio"
	"github.com/duet-ft/duet/hvd/virtio/virtiotest"
)

var shaped = Config{Sectors: 1 << 30, Shape: Shape{Block: 4096, Offset: 1024, Optimal: 1 << 20, Discard: 64 << 10}}

// trimmer is a disk that discards, with a driver that makes use of it.
func trimmer(t *testing.T, cfg Config) *fixture {
	f := start(t, cfg)
	f.ring = virtiotest.NewRing(f.t, f.m, ringAt, 256)
	if err := f.m.Write(ringAt, make([]byte, virtiotest.RingBytes)); err != nil {
		t.Fatal(err)
	}
	virtiotest.Start(t, &f.d.Transport, virtio.FeatureVersion1|featureTopology|featureDiscard, 0x30, f.ring)
	return f
}

// discard sends a request to discard one range of sectors.
func (f *fixture) discard(at, sector uint64, sectors, flags uint32) {
	f.t.Helper()
	b := binary.LittleEndian.AppendUint64(nil, sector)
	b = binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(b, sectors), flags)
	if err := f.m.Write(at+0x1000, b); err != nil {
		f.t.Fatal(err)
	}
	f.ring.Add([]virtio.Segment{f.header(at, OpDiscard, 0), {Addr: at + 0x1000, Len: 16}}, []virtio.Segment{{Addr: at + 0xfff, Len: 1}})
	f.notify()
}

// TestShape compares what a driver reads with struct virtio_blk_config.
func TestShape(t *testing.T) {
	read := func(d *Device, at uint32, size int) uint64 { return d.Transport.ReadMem(0x2000+at, size) }
	f := start(t, shaped)
	if read(f.d, 0, 8) != shaped.Sectors { // where the configuration lies
		t.Fatalf("the configuration begins with %#x", read(f.d, 0, 8))
	}
	type field struct {
		at   uint32
		size int
	}
	for at, want := range map[field]uint64{
		{20, 4}: 512, {24, 1}: 3, {25, 1}: 2, {26, 2}: 8, {28, 4}: 2048, // the topology counts in sectors
		{36, 4}: MaxDiscard / 512, {40, 4}: 1, {44, 4}: 128,
	} {
		if got := read(f.d, at.at, at.size); got != want {
			t.Errorf("field at %d is %d, want %d", at.at, got, want)
		}
	}
	plain := start(t, Config{Sectors: 8})
	for at := uint32(24); at < 60; at += 4 {
		if got := read(plain.d, at, 4); got != 0 {
			t.Errorf("a disk without a shape says %#x at %d", got, at)
		}
	}
	big := shaped
	big.Shape.Block = 128 << 10
	if f := start(t, big); read(f.d, 24, 1) != 3 || read(f.d, 26, 2) != 256 {
		t.Errorf("blocks of 128 KiB are told as 2^%d sectors, and %d at least", read(f.d, 24, 1), read(f.d, 26, 2))
	}
	for _, bad := range []Shape{{Block: 3000}, {Discard: 512}, {Block: 512, Offset: 512}, {Block: 4096, Discard: 100}, {Block: 1 << 25}} {
		if _, err := New(Config{Sectors: 8, Shape: bad}, virtio.Spec{}, virtio.Bus{}, nil); err == nil {
			t.Errorf("a disk has shape %+v", bad)
		}
	}
}

func TestDiscard(t *testing.T) {
	f := trimmer(t, shaped)
	f.discard(dataAt, 7, 100, 0)
	f.take(Request{ID: 0, Op: OpDiscard, Sector: 7, Len: 51200})
	state, err := json.Marshal(f.d)
	if err != nil {
		t.Fatal(err)
	}
	for cfg, want := range map[Config]bool{shaped: true, {Sectors: shaped.Sectors}: false} { // a copy that is made of the state
		d := f.device(cfg)
		if err := json.Unmarshal(state, d); err != nil {
			t.Fatal(err)
		}
		if err := d.Validate(); (err == nil) != want {
			t.Errorf("with shape %+v: %v", cfg.Shape, err)
		}
		if p := d.Pending(); len(p) != 1 || p[0].Op != OpDiscard || p[0].Len != 51200 {
			t.Errorf("pending: %+v", p)
		}
	}
	if err := f.d.Complete(0, StatusOK, nil); err != nil || f.status(dataAt) != StatusOK || len(f.ring.Used()) != 1 {
		t.Errorf("completion: %v, status %d", err, f.status(dataAt))
	}
	for _, c := range []struct {
		sector         uint64
		sectors, flags uint32
		status         byte
	}{
		{shaped.Sectors - 1, 2, 0, StatusIOError},
		{0, 0, 0, StatusIOError},
		{0, MaxDiscard/512 + 1, 0, StatusIOError},
		{0, 8, 1, StatusUnsupported},
	} {
		f.discard(dataAt, c.sector, c.sectors, c.flags)
		f.take()
		if f.status(dataAt) != c.status {
			t.Errorf("%+v: status %d", c, f.status(dataAt))
		}
	}
}

// TestDiscardsLeaveRoom: they hold no data, so reads go on beside them.
func TestDiscardsLeaveRoom(t *testing.T) {
	f := trimmer(t, shaped)
	for i := range uint64(32) {
		f.discard(dataAt+i*0x2000, i<<21, MaxDiscard/512, 0)
	}
	f.submit(dataAt+0x80000, OpRead, 0, 4096)
	if n := len(f.out); n != 33 || !slices.ContainsFunc(f.out, func(r Request) bool { return r.Op == OpRead }) {
		t.Errorf("%d requests in flight, want 32 discards and a read", n)
	}
}

func TestShapeOfNative4K(t *testing.T) {
	d := start(t, Config{Sectors: 1 << 30, Native4K: true, Shape: Shape{Block: 512, Optimal: 1 << 20, Discard: 512}}).d
	// Capacity, blk_size, the physical block's exponent, least and best request, discard alignment.
	for _, f := range [][3]uint64{{0, 8, 1 << 30}, {20, 4, 4096}, {24, 1, 0}, {26, 2, 1}, {28, 4, 256}, {44, 4, 8}} {
		if got := d.Transport.ReadMem(0x2000+uint32(f[0]), int(f[1])); got != f[2] {
			t.Errorf("byte %d of the configuration: %d, want %d", f[0], got, f[2])
		}
	}
}

package vdisk

import (
	"bytes"
	"io"
	"testing"
	"testing/synctest"

	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/internal/cbt"
	"github.com/duet-ft/duet/hvd/internal/cbw"
	"github.com/duet-ft/duet/hvd/virtio/blk"
	"github.com/duet-ft/duet/hvd/volume"
)

// The guest's first disk is left out, so its second one is the first of the stream.
func TestLeftOutDiskIsNotReadAndStaysTracked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 1 << 20
		g := newScribbler(t, 1)
		s := g.primary
		s.Names, s.Disks = []string{"swap", "root"}, nil
		for i := range uint64(2) {
			d, err := volume.NewDiskIO(g.volume, volume.Extent{FirstLBA: i * size / 512, Blocks: size / 512})
			if err != nil {
				t.Fatal(err)
			}
			s.Disks = append(s.Disks, d)
		}
		write := func(disk int, cluster uint64, value byte) {
			r := blk.Request{Op: blk.OpWrite, Sector: cluster * stream.Cluster / 512, Len: 512, Data: bytes.Repeat([]byte{value}, 512), Told: true}
			s.Made(board.Effect{Kind: board.DiskRequest, Disk: disk, Request: r})
			s.Left()
			s.Drain(t.Context())
		}
		capture := func(since string, swap cbw.Disk, leftOut ...string) *cbw.View {
			v, err := cbw.New(t.Context(), cbw.Config{Disks: []cbw.Disk{swap, s.Disks[1]}, Header: stream.Header{
				VM: "db", UUID: "0c5b0b9e-8f1d-4c44-a0b3-0c1d2e3f4a5b", Consistency: stream.Crash, LeftOut: leftOut,
				Disks: []stream.Disk{{Name: "swap", Size: size}, {Name: "root", Size: size}},
			}})
			if err == nil {
				err = s.Capture(t.Context(), v, cbt.Parse(since), func() {})
			}
			if err != nil {
				t.Fatal(err)
			}
			return v
		}
		mark := capture("", s.Disks[0]).Header().Mark
		write(0, 2, 7)
		write(1, 5, 8)
		v := capture(mark, nil, "swap") // a read of the nil disk would panic
		write(0, 5, 9)
		write(1, 5, 9)
		got := make([]byte, size)
		if err := apply(t.Context(), got, v); err != io.EOF || v.Header().Bytes != stream.Cluster || got[5*stream.Cluster] != 8 {
			t.Errorf("%v after %d bytes; the changed cluster begins with %d", err, v.Header().Bytes, got[5*stream.Cluster])
		}
		if h := capture(mark, s.Disks[0]).Header(); h.Since != mark || h.Bytes != 3*stream.Cluster {
			t.Errorf("with both disks again, %d bytes have changed since %q", h.Bytes, h.Since)
		}
	})
}

package mirrorctl

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"testing"

	"github.com/duet-ft/duet/hvd/volume"
)

func TestStreamDisk(t *testing.T) {
	want := make([]byte, 3*copyPiece+4096)
	rand.Read(want)
	blocks := uint64(len(want) / 4096)
	disk, err := volume.OpenExtents(volume.NewMemory(blocks+1, 4096).Session("a"), []volume.Extent{{FirstLBA: 1, Blocks: blocks}})
	must(t, err)
	must(t, disk.Write(t.Context(), 0, want))

	r, w := io.Pipe() // its writer waits, so the next piece is read meanwhile
	go func() { w.CloseWithError(streamDisk(t.Context(), disk, w)) }()
	if got, err := io.ReadAll(r); err != nil || !bytes.Equal(got, want) {
		t.Errorf("%d of %d bytes, which may differ: %v", len(got), len(want), err)
	}
	if err := streamDisk(t.Context(), disk, w); !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("after the client has left: %v", err)
	}
}

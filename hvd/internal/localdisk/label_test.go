package localdisk

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"hash/crc32"
	"io"
	"math"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/internal/mirror/core"
	"github.com/duet-ft/duet/hvd/internal/signature"
	"github.com/duet-ft/duet/hvd/internal/target"
)

var written = time.Date(2026, 3, 4, 5, 6, 7, 0, time.UTC)

// mirrorStart returns the beginning of a mirror's disk of 8 MiB.
func mirrorStart(h core.Header, at int64) []byte {
	h.Volume, h.Size, h.BlockSize = core.ID{0xab}, target.Reserved+8<<20, 512
	record, _ := binary.Append([]byte("DUETGENS"), binary.LittleEndian, core.Record{Gen: 1, At: at})
	record = binary.LittleEndian.AppendUint32(record, crc32.Checksum(record, crc32.MakeTable(crc32.Castagnoli)))
	return slices.Concat(h.Block(), h.Block(), record, make([]byte, 2*core.HeaderBlock-len(record)))
}

func TestListReadsLabels(t *testing.T) {
	h := newHost(t, "")
	device := addDisk(t, h, "sda", nil)
	for _, c := range []struct {
		header core.Header
		at     int64
		want   api.MirrorLabel
	}{
		{core.Header{State: core.Paired}, written.UnixMilli(), api.MirrorLabel{State: api.DiskPaired, LastWrite: written}},
		{core.Header{Partial: true}, 0, api.MirrorLabel{State: api.DiskBehind, Partial: true}},
		{core.Header{State: core.Sole, Trailer: core.Trailer{Conflict: true}}, math.MaxInt64, api.MirrorLabel{State: api.DiskSole, Conflict: true}},
		{core.Header{State: core.Sole, Trailer: core.Trailer{Stale: true}}, 0, api.MirrorLabel{State: api.DiskBehind, Stale: true}},
		{core.Header{State: core.Paired, Trailer: core.Trailer{Retired: true}}, 0, api.MirrorLabel{State: api.DiskPaired, Replaced: true}},
	} {
		must(t, os.WriteFile(device, mirrorStart(c.header, c.at), 0o600))
		must(t, os.Truncate(device, size))
		c.want.Volume, c.want.Bytes = core.ID{0xab}.String(), 8<<20
		for _, disks := range []Disks{h, Files{h.root + "/dev"}} {
			list, err := disks.List()
			must(t, err)
			if diff := cmp.Diff(&c.want, list[0].Mirror); diff != "" || list[0].Holds != signature.Mirror {
				t.Errorf("%T: holds %q, %s", disks, list[0].Holds, diff)
			}
		}
	}
}

type badFirstSector struct{ io.ReaderAt }

func (b badFirstSector) ReadAt(p []byte, off int64) (int, error) {
	if off == 0 {
		return 0, io.ErrUnexpectedEOF
	}
	return b.ReaderAt.ReadAt(p, off)
}

func TestLabelOfDamagedDisks(t *testing.T) {
	b := mirrorStart(core.Header{State: core.Sole}, 0)
	if holds, label := contentOf(badFirstSector{bytes.NewReader(b)}, size); holds != Unreadable || label == nil {
		t.Errorf("with a bad first sector: %q, %+v", holds, label)
	}
	copy(b, signature.FillMagic)
	if holds, label := contentOf(bytes.NewReader(b), size); holds != signature.Fill || label != nil {
		t.Errorf("while it is filled: %q, %+v", holds, label)
	}
}

func FuzzLabel(f *testing.F) {
	f.Add(uint8(core.Sole), written.UnixMilli())
	f.Fuzz(func(t *testing.T, state uint8, at int64) {
		_, label := contentOf(bytes.NewReader(mirrorStart(core.Header{State: core.State(state)}, at)), size)
		if _, err := json.Marshal(label); err != nil {
			t.Error(err)
		}
	})
}

func TestOpenDiskFollowsGrowth(t *testing.T) {
	f := Files{t.TempDir()}
	must(t, os.WriteFile(f.Dir+"/a", make([]byte, 512), 0o600))
	d, err := f.Open(f.Dir + "/a")
	must(t, err)
	defer d.Close()
	must(t, os.Truncate(f.Dir+"/a", 1024))
	must(t, d.WriteDurably(make([]byte, 512), 512))
	if d.Zero(1024, 512) == nil {
		t.Error("it writes behind the new end")
	}
}

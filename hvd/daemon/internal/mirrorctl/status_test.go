package mirrorctl

import (
	"slices"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/volume"
)

func TestLocate(t *testing.T) {
	db := volume.Definition{Name: "db", Disks: []volume.DiskDef{{Name: "root"}, {Name: "data"}}}
	v := memory{blockSize: 512, contents: volume.Contents{VMs: []volume.Definition{db}, Places: map[string][][]volume.Extent{
		"db": {{{FirstLBA: 100, Blocks: 10}}, {{FirstLBA: 500, Blocks: 20}, {FirstLBA: 200, Blocks: 20}}},
	}}}
	got := []api.MirrorRange{{Offset: 99 * 512, Bytes: 1024}, {Offset: 203 * 512, Bytes: 512}, {Offset: 110 * 512, Bytes: 512}, {Offset: -4096, Bytes: 4096}}
	want := slices.Clone(got)
	want[0].VM, want[0].Disk = "db", "root"
	want[1].VM, want[1].Disk, want[1].DiskOffset = "db", "data", 23*512
	v.locate(got)
	if !slices.Equal(got, want) {
		t.Errorf("%+v", got)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

package iscsi_test

import (
	"testing"

	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/volume"
)

// TestOnlyTheMirrorCommitsWithoutFlush has a guest commit three times, through the write cache and
// the gate. LIO's product is the name of its backstore, which the owner chooses.
func TestOnlyTheMirrorCommitsWithoutFlush(t *testing.T) {
	for name, want := range map[string]string{
		"DUET    Mirror          1   ": "wsFF",
		"LIO-ORG FILEIO          4.0 ": "wswsws",
		"LIO-ORG IBLOCK          4.0 ": "wswsws",
		"LIO-ORG Mirror          4.0 ": "wswsws",
		"DUET    Other           1   ": "wswsws",
	} {
		t.Run(name, func(t *testing.T) {
			s, own, sent := iscsi.DialFake(t, name)
			d, err := volume.NewDiskIO(s, volume.Extent{FirstLBA: own.First, Blocks: own.Count})
			if err != nil {
				t.Fatal(err)
			}
			guest := cachedDisk(t, d)
			for range 3 {
				guest.write(8, make([]byte, 8<<10))
				guest.flush()
			}
			if got := sent(); got != want {
				t.Errorf("the target gets %q, want %q", got, want)
			}
		})
	}
}

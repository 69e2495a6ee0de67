package kvm

import (
	"slices"
	"testing"

	"github.com/duet-ft/duet/hvd/mem"
)

func TestSlots(t *testing.T) {
	const gib = 1 << 30
	flash := mem.Region{Guest: 4*gib - 1<<20, Offset: 4*gib + 4096, Size: 1 << 20, Flash: true}
	got := slotsOf([]mem.Region{{Size: 3 * gib}, {Guest: 4 * gib, Offset: 3 * gib, Size: gib + 4096}, flash})
	want := []mem.Region{
		{Size: gib},
		{Guest: gib, Offset: gib, Size: gib},
		{Guest: 2 * gib, Offset: 2 * gib, Size: gib},
		{Guest: 4 * gib, Offset: 3 * gib, Size: gib},
		{Guest: 5 * gib, Offset: 4 * gib, Size: 4096},
		flash,
	}
	if !slices.Equal(got, want) {
		t.Errorf("slots %+v", got)
	}
}

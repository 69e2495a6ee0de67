package volume

import (
	"bytes"
	"context"

	"github.com/duet-ft/duet/hvd/iscsi"
)

const (
	// trialAt and trialSize are where the metadata's partition has room for TakesBack, in bytes. It holds zeros between two trials.
	trialAt   = 12 << 20
	trialSize = metadataSize - trialAt
	// trialPart is how many bytes of it one VM's trial takes at least.
	trialPart = trialSize / MaxVMs
)

// TakesBack says whether a guest may give blocks back to the volume: all who read such blocks have to find zeros at once. A target may say so wrongly:
// Linux's can be set to promise it for a disk that it serves through its page cache, and then returns old blocks from there. So TakesBack
// tries it, in a place for the VM in that slot. The session must have joined.
func (v *Volume) TakesBack(ctx context.Context, slot int) (bool, error) {
	return takesBack(ctx, v.b, v.trial(slot))
}

// trial is the place for the VM in a slot; the zero Extent if there is nothing to try.
func (v *Volume) trial(slot int) Extent {
	t, ok := v.b.(shaped)
	if !ok || !t.ThinZeroes() {
		return Extent{}
	}
	_, bs := v.b.Capacity()
	at, n := trialPlace(t.Geometry(), v.first, uint64(bs), uint64(slot))
	return Extent{at, n}
}

func takesBack(ctx context.Context, b Blocks, place Extent) (bool, error) {
	t, ok := b.(shaped)
	if !ok || !t.ThinZeroes() || place.Blocks == 0 {
		return false, nil
	}
	_, bs := b.Capacity()
	at, n := place.FirstLBA, place.Blocks
	p := bytes.Repeat([]byte{0xd5}, int(n)*bs)
	for _, step := range []func() error{
		func() error { return b.Write(ctx, at, p) },
		func() error { return b.Sync(ctx) },
		func() error { return t.Unmap(ctx, at, n) },
		func() error { return b.Read(ctx, at, p) },
	} {
		if err := step(); err != nil && !declined(err) {
			return false, err
		}
	}
	if isZero(p) {
		return true, nil
	}
	return false, b.Write(ctx, at, make([]byte, len(p)))
}

// trialPlace returns the first block for the trial of a slot's VM, and the number of blocks: as many as the target takes back at once, or more; 0 if
// there isn't room for them. If the target takes back only large parts, VMs share places. Two trials in one place at the same time may find no
// zeros, and then the guest isn't offered to give blocks back.
func trialPlace(g iscsi.Geometry, first, blockSize, slot uint64) (at, n uint64) {
	begin, end := first+trialAt/blockSize, first+metadataSize/blockSize
	granule := uint64(max(1, g.Granule))
	begin += (granule + uint64(g.GranuleAt)%granule - begin%granule) % granule
	n = (max(1, trialPart/blockSize) + granule - 1) / granule * granule
	if begin+n > end {
		return 0, 0
	}
	return begin + slot%((end-begin)/n)*n, n
}

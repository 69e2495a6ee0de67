package arbiter

import (
	"bytes"
	"context"
	"errors"
	"testing"

	"github.com/duet-ft/duet/ftlink/pair"
)

// pageCache is a block in a file of Linux's, whose disk refuses the first write. That can still be read, and no later flush tries it again.
type pageCache struct {
	volume
	medium  []byte
	flushed int // of the writes
}

func (c *pageCache) Sync(context.Context) error {
	if c.flushed == c.writes {
		return nil
	}
	if c.flushed = c.writes; c.writes == 1 {
		return errors.New("the disk has refused the write")
	}
	c.medium = bytes.Clone(c.block)
	return nil
}

// TestSwapIsRewrittenAfterFailedFlush: a swap that counts is on the target's disk.
func TestSwapIsRewrittenAfterFailedFlush(t *testing.T) {
	old, mine := blocks()[0], blocks()[1]
	c := &pageCache{volume: volume{block: Encode(old, 512)}, medium: Encode(old, 512)}
	x := &Executor{Blocks: c, Size: 512, VM: vm}
	for range 3 {
		if x.Do(t.Context(), pair.Arbiter{Kind: pair.Swap, Old: old, New: mine}).Answer != pair.Swapped {
			continue
		}
		if b, _ := Decode(c.medium); b != mine {
			t.Errorf("the host has won %v, and the target's disk has %v", mine, b)
		}
		return
	}
	t.Error("the swap never counts")
}

// TestRepeatedSwapSettles: the first attempt writes the block, and gets no Settle through. The other host's swap is still under way.
func TestRepeatedSwapSettles(t *testing.T) {
	old, mine, theirs := blocks()[0], blocks()[1], blocks()[2]
	v := &volume{block: Encode(old, 512)}
	x := &Executor{Blocks: v, Size: 512, VM: vm, Settle: func(context.Context) error { return context.DeadlineExceeded }}
	swap := pair.Arbiter{Kind: pair.Swap, Old: old, New: mine}
	if done := x.Do(t.Context(), swap); done.Answer != pair.Unknown {
		t.Fatalf("%+v", done)
	}
	x.Settle = func(context.Context) error {
		v.block = Encode(theirs, 512)
		return nil
	}
	if done := x.Do(t.Context(), swap); done.Answer == pair.Swapped {
		t.Errorf("the second attempt wins %v without a Settle", done.Block)
	}
}

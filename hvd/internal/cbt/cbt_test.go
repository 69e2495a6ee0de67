package cbt

import (
	"maps"
	"math"
	"math/rand/v2"
	"testing"
)

// blocks returns the blocks of disk 0 that have changed since a mark.
func blocks(t *Tracker, m Mark) map[uint64]bool {
	found := map[uint64]bool{}
	for offset, n := range t.Since(m, 0) {
		for ; n > 0; offset, n = offset+t.block, n-t.block {
			found[offset/t.block] = true
		}
	}
	return found
}

func TestSinceIsExact(t *testing.T) {
	random, tracker := rand.New(rand.NewPCG(1, 1)), New(Mark{Series: 1, Changes: 7}, 1<<30)
	changed := map[Mark]map[uint64]bool{}
	for i := range 2000 {
		if i%100 == 0 {
			changed[tracker.Now()] = map[uint64]bool{}
		}
		disk, offset, n := random.IntN(2), random.Uint64N(1<<19)*512, 512+random.Uint64N(1<<11)*512
		tracker.Change(disk, offset, n)
		for _, set := range changed {
			for b := offset / minBlock; disk == 0 && b <= (offset+n-1)/minBlock; b++ {
				set[b] = true
			}
		}
	}
	for m, want := range changed {
		if got := blocks(tracker, Parse(m.String())); !tracker.Knows(m) || !maps.Equal(got, want) {
			t.Errorf("since %v: %d blocks, want %d", m, len(got), len(want))
		}
	}
}

func TestDoubt(t *testing.T) {
	tracker := New(Mark{5, 100}, 1<<30)
	tracker.Change(0, 0, 512)
	for m, want := range map[Mark]bool{{5, 100}: true, {5, 101}: true, {5, 99}: false, {5, 102}: false, {6, 100}: false, {}: false} {
		if tracker.Knows(m) != want {
			t.Errorf("Knows(%v) isn't %v", m, want)
		}
	}
	if tracker.Before(1) != (Mark{5, 100}) || tracker.Before(2) != (Mark{}) {
		t.Errorf("before one and two changes: %v and %v", tracker.Before(1), tracker.Before(2))
	}
	if tracker.Forget(); tracker.Knows(Mark{5, 101}) || tracker.Before(0) != (Mark{}) {
		t.Error("a mark holds after Forget")
	}
	if tracker.Change(0, 0, 512); !tracker.Knows(tracker.Before(0)) {
		t.Error("no mark holds after the next change")
	}
	for _, text := range []string{"", "5", "5-", "5-64x", "05-64", "-1--1"} {
		if m := Parse(text); m != (Mark{}) {
			t.Errorf("%q is taken for %v", text, m)
		}
	}
}

func TestNumbersDoNotWrap(t *testing.T) {
	tracker := New(Mark{Series: 1}, 1<<30)
	ancient := tracker.Now()
	tracker.Change(0, 0, 1)
	tracker.now.Changes = math.MaxUint32 - 2
	recent := tracker.Now()
	for b := range uint64(4) {
		tracker.Change(0, (1+b)*minBlock, 1)
	}
	if got := blocks(tracker, recent); tracker.Knows(ancient) || !tracker.Knows(recent) || len(got) != 4 || got[0] {
		t.Errorf("changed blocks: %v", got)
	}
}

// With 1 % of 4 TB changed in runs of 1 MiB, at most 2 % is read, and the numbers stay small.
func TestFourTerabytes(t *testing.T) {
	const size uint64 = 4e12
	tracker, random := New(Mark{Series: 1}, size), rand.New(rand.NewPCG(2, 2))
	for range size / 100 >> 20 {
		tracker.Change(0, random.Uint64N(size/4096-256)*4096, 1<<20)
	}
	var read uint64
	for _, n := range tracker.Since(Mark{Series: 1}, 0) {
		read += n
	}
	if memory := len(tracker.disks[0]) * pageBlocks * 4; read > size/50 || read < size/100 || memory > 32<<20 {
		t.Errorf("%.2f %% is read, and tracking takes %d MiB", 100*float64(read)/float64(size), memory>>20)
	}
}

package backup

import (
	"context"
	"slices"
)

// Sources returns the IDs of the other backups that a restore of m reads from, the oldest first.
// All that the rest of its chain has stored is overwritten.
func (m *Manifest) Sources() (ids []string) {
	for i, id := range m.Chain {
		if m.Reads == nil || m.Reads[i] > 0 {
			ids = append(ids, id)
		}
	}
	return ids
}

// ownBytes is how much data it has stored, without qcow2's tables where the manifest knows that.
func (m *Manifest) ownBytes() int64 {
	if m.Reads == nil {
		return m.API().StoredBytes
	}
	return m.Reads[len(m.Chain)]
}

// tally computes Manifest.Reads while a backup is compared with its base, so that no index is
// fetched twice.
type tally struct {
	m     *Manifest
	bytes []int64
	slots map[*Manifest]int // indexes of bytes
	// early has a bit for each cluster that was stored before its turn, by disk.
	early [][]uint64
	next  uint32 // the clusters of the present disk below this one are counted
}

func newTally(m *Manifest, base []*Manifest) *tally {
	t := &tally{m: m, bytes: make([]int64, len(m.Chain)+1), slots: map[*Manifest]int{}, early: make([][]uint64, len(m.Disks))}
	for _, b := range base {
		t.slots[b] = slices.Index(m.Chain, b.ID)
		if t.slots[b] < 0 { // the layers of an interrupted backup become this one's own
			t.slots[b] = len(m.Chain)
		}
	}
	return t
}

// weight is never 0: zeros hide what older backups have in their place, so they are needed too.
func (r record) weight() int64 { return max(int64(r.length), recordSize) }

// stored counts what the backup stores itself.
func (t *tally) stored(x item) {
	t.bytes[len(t.m.Chain)] += x.weight()
}

// storedEarly notes that the base's content of a range is replaced.
func (t *tally) storedEarly(x item) {
	if t.early[x.disk] == nil {
		t.early[x.disk] = make([]uint64, clustersOf(t.m.Disks[x.disk].Size)/64+1)
	}
	for n := x.start; n < x.end(); n++ {
		t.early[x.disk][n/64] |= 1 << (n % 64)
	}
}

// kept counts a result of layers.at, unless early runs have replaced all of it.
func (t *tally) kept(disk int, old layers, r record, layer int) {
	if len(old) == 0 || old[layer].start > r.start { // no backup has anything there
		return
	}
	early := t.early[disk]
	for n := r.start; n < r.end(); n++ {
		if early == nil || early[n/64]&(1<<(n%64)) == 0 {
			t.bytes[t.slots[old[layer].image.of]] += r.weight()
			return
		}
	}
}

// skipTo counts the clusters before end, which the stream has left out.
func (t *tally) skipTo(ctx context.Context, disk int, old layers, end uint32) error {
	for t.next < end {
		r, layer, err := old.at(ctx, t.next, end)
		if err != nil {
			return err
		}
		t.kept(disk, old, r, layer)
		t.next = r.end()
	}
	return nil
}

package checkpoint

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"

	"github.com/duet-ft/duet/hvd/mem"
)

// A host of release 0.2.0 knows neither partChanges nor partWindow. It has its pages in entries of
// the type partPages, which all is here, for as long as an update leaves a pair with both releases:
//
//	count; for each page, (page less the page before) << 1, plus 1 if it is sent as a delta; the
//	length of the deltas, and these; an S2 block of the other pages
//
// Pages rise through the whole checkpoint, and the checksum covers their new content. A delta has
// two varints for each word of 8 bytes that has changed: the distance of its first changed byte
// from that of the word before (at first, from -1), and the XOR of the old and the new word from
// that byte on, little endian. A distance of 0 ends it.

// encodePages is encodeChanges for such a host. It sends each changed page whole.
func (e *Encoder) encodePages(c *Checkpoint, yield func(entry []byte) bool) bool {
	var changed []*shadow
	for i := range e.parts {
		for _, x := range e.parts[i].whole {
			if x.hashed = true; !e.hashes.Note(x.page, x.content[:]) {
				changed = append(changed, x)
			}
		}
	}
	slices.SortFunc(changed, func(a, b *shadow) int { return cmp.Compare(a.page, b.page) })
	c.Sent = len(changed)
	before := -1
	for some := range slices.Chunk(changed, partSize) {
		head := binary.AppendUvarint([]byte{partPages}, uint64(len(some)))
		e.raw = e.raw[:0]
		for _, x := range some {
			head, before = binary.AppendUvarint(head, uint64(x.page-before)<<1), x.page
			e.raw = append(e.raw, x.content[:]...)
			e.sum.add(x.content[:], uint64(x.page))
		}
		if !yield(e.entry(append(head, 0), e.pack())) {
			return false
		}
	}
	return true
}

// pages turns such an entry into records.
func (d *Decoder) pages(r *reader) error {
	type listed struct {
		page    int
		isDelta bool
	}
	list, whole := make([]listed, r.number(partSize)), 0
	for i := range list {
		word := r.number(uint64(len(d.memory)/mem.PageSize-d.above)<<1 | 1)
		if word < 2 {
			return corrupt("a page is out of order or beyond the memory")
		}
		d.above += int(word >> 1)
		list[i] = listed{d.above - 1, word&1 != 0}
		whole += int(^word & 1)
	}
	deltas := reader{b: r.take(int(r.number(maxEntry)))}
	d.unpacked = slices.Grow(d.unpacked[:0], whole*mem.PageSize)
	rest := d.unpacked[:whole*mem.PageSize]
	if err := r.unpack(rest); err != nil {
		return err
	}
	records := make([]byte, len(list)*(recordHeader+mem.PageSize)+len(padding))
	for i, x := range list {
		record := records[i*(recordHeader+mem.PageSize):][:recordHeader+mem.PageSize]
		putRecord(record, x.page, asWhole, mem.PageSize)
		content := record[recordHeader:]
		if x.isDelta {
			copy(content, pageOf(d.memory, x.page)[:])
			deltas.applyDelta(content)
		} else {
			rest = rest[copy(content, rest):]
		}
		d.sum.add(content, uint64(x.page))
	}
	if deltas.bad || len(deltas.b) > 0 {
		return corrupt("its deltas are malformed")
	}
	return d.changes(records)
}

// applyDelta changes a page by the next delta.
func (r *reader) applyDelta(page []byte) {
	for at := -1; ; {
		distance := r.number(uint64(mem.PageSize - 1 - at))
		if distance == 0 {
			return
		}
		at += int(distance)
		word, shift := page[at&^7:], 8*(at&7)
		binary.LittleEndian.PutUint64(word, binary.LittleEndian.Uint64(word)^r.number(math.MaxUint64>>shift)<<shift)
	}
}

package checkpoint

import (
	"crypto/subtle"
	"encoding/binary"
	"iter"
	"slices"

	"github.com/klauspost/compress/s2"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/mem"
)

// Encoder writes one log of checkpoints. The zero value begins one.
type Encoder struct {
	entries event.Encoder
	cache   cache
	sum     checksum
	state   []byte // of the last checkpoint

	head, deltas, raw, packed []byte // scratch
}

// Encode yields the next checkpoint's entries, which the caller owns, and says which is the last. All
// of them must reach the secondary.
func (e *Encoder) Encode(c *Checkpoint) iter.Seq2[[]byte, bool] {
	return func(yield func(entry []byte, last bool) bool) {
		for from, before := 0, -1; from < len(c.Pages); from += partSize {
			if entry := e.pages(c, from, &before); entry != nil && !yield(entry, false) {
				return
			}
		}
		for left := c.Effects; len(left) > 0; {
			var entry []byte
			if entry, left = e.effects(left); !yield(entry, false) {
				return
			}
		}
		yield(e.last(c), true)
	}
}

// pages encodes up to partSize pages, or returns nil if the secondary has them all as they are.
func (e *Encoder) pages(c *Checkpoint, from int, before *int) []byte {
	e.head, e.deltas, e.raw = e.head[:0], e.deltas[:0], e.raw[:0]
	var count uint64
	for i := from; i < min(from+partSize, len(c.Pages)); i++ {
		page, content := c.Pages[i], c.Page(i)
		word := uint64(page-*before) << 1
		if old, known := e.cache.place(page); known && alike(old, content) {
			had := len(e.deltas)
			if e.deltas = appendDelta(e.deltas, old, content); len(e.deltas) == had {
				continue
			}
			word++
		} else {
			e.raw = append(e.raw, content...)
			copy(old, content)
		}
		e.sum.add(content, uint64(page))
		e.head, *before = binary.AppendUvarint(e.head, word), page
		count++
	}
	if count == 0 {
		return nil
	}
	e.head = binary.AppendUvarint(e.head, uint64(len(e.deltas)))
	return e.entry(binary.AppendUvarint([]byte{partPages}, count), e.head, e.deltas, e.pack())
}

// effects encodes some effects. The link compresses their data.
func (e *Encoder) effects(all []board.Effect) (entry []byte, left []board.Effect) {
	e.raw = e.raw[:0]
	for ; len(all) > 0 && len(e.raw) < partSize*mem.PageSize; all = all[1:] {
		x, r := &all[0], &all[0].Request
		data := x.Data
		if x.Kind == board.DiskRequest {
			data = r.Data
		}
		for _, n := range [...]uint64{uint64(x.Kind), uint64(x.Disk), uint64(r.Op), r.Sector, uint64(r.Len), uint64(len(data))} {
			e.raw = binary.AppendUvarint(e.raw, n)
		}
		e.raw = append(e.raw, data...)
	}
	e.sum.add(e.raw)
	return e.entry([]byte{partEffects}, e.raw), all
}

func (e *Encoder) last(c *Checkpoint) []byte {
	e.raw = append(e.raw[:0], c.State...)
	subtle.XORBytes(e.raw, e.raw, e.state)
	e.state = append(e.state[:0], c.State...)
	head := binary.AppendUvarint(binary.AppendUvarint([]byte{partLast}, c.Written), c.MemorySum)
	return e.entry(binary.LittleEndian.AppendUint64(head, e.sum.end(c)), e.pack())
}

func (e *Encoder) pack() []byte {
	e.packed = slices.Grow(e.packed[:0], s2.MaxEncodedLen(len(e.raw)))
	return s2.Encode(e.packed[:cap(e.packed)], e.raw)
}

func (e *Encoder) entry(pieces ...[]byte) []byte {
	const maxHeader = 2 + binary.MaxVarintLen32
	size := 0
	for _, p := range pieces {
		size += len(p)
	}
	b := e.entries.AppendHeader(make([]byte, 0, maxHeader+size), event.Entry{Kind: event.Checkpoint}, size)
	for _, p := range pieces {
		b = append(b, p...)
	}
	return b
}

package checkpoint

import (
	"encoding/binary"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/duet-ft/duet/hvd/mem"
)

// An entry of the type partChanges has a record for each page, and then maxChunk bytes of padding
// for applyChanges to read. A record is, little endian:
//
//	u32  page
//	u16  form << 14 | length of the rest
//	     the changes (changes.go), or the page
//
// Nothing is compressed here. The link does that, on several cores, while it is the bottleneck.
const (
	recordHeader = 6
	formShift    = 14
	// entrySize is from how many bytes on such an entry is complete. It fits a frame of the link and
	// a processor's second-level cache.
	entrySize = 256 << 10
	// keptRecords bounds the buffer that a thread keeps for the next checkpoint.
	keptRecords = 2 << 20
)

// The forms of a record.
const (
	asDelta  = iota // changes to what the secondary has
	asSparse        // changes to a page of zeros
	asWhole
)

var padding [maxChunk]byte

func putRecord(record []byte, n, form, size int) {
	binary.LittleEndian.PutUint32(record, uint32(n))
	binary.LittleEndian.PutUint16(record[4:], uint16(form<<formShift|size))
}

func recordAt(b []byte) (n, form, size int) {
	word := int(binary.LittleEndian.Uint16(b[4:]))
	return int(binary.LittleEndian.Uint32(b)), word >> formShift, word % (1 << formShift)
}

// encodeChanges yields the entries of the pages that have changed, and counts those pages.
func (e *Encoder) encodeChanges(c *Checkpoint, yield func(entry []byte) bool) bool {
	send := func(records []byte) bool {
		if len(records) == 0 {
			return true
		}
		entry := e.entry([]byte{partChanges}, records, padding[:])
		e.sum.add(nil, xxh3.Hash(entry[len(entry)-len(records)-len(padding):]))
		return yield(entry)
	}
	e.raw = e.raw[:0]
	for i := range e.parts {
		p, from := &e.parts[i], 0
		c.Sent += p.count
		for _, end := range append(p.ends, len(p.records)) {
			if !send(p.records[from:end]) {
				return false
			}
			from = end
		}
		if cap(p.records) > keptRecords {
			p.records = nil
		}
		for _, x := range p.whole {
			if x.hashed = true; e.hashes.Note(x.page, x.content[:]) {
				continue
			}
			c.Sent++
			if e.raw = appendWhole(e.raw, x.page, x.content); len(e.raw) >= entrySize {
				if !send(e.raw) {
					return false
				}
				e.raw = e.raw[:0]
			}
		}
	}
	return send(e.raw)
}

// appendWhole appends a record that doesn't depend on what the secondary has.
func appendWhole(dst []byte, n int, content *page) []byte {
	at := len(dst)
	dst = slices.Grow(dst, recordHeader+maxChanges)[:at+recordHeader+maxChanges]
	form, size := asSparse, mem.PageSize
	if seemsSparse(content) {
		size = findChanges((*[maxChanges]byte)(dst[at+recordHeader:]), new(page), content)
	}
	if size >= mem.PageSize {
		form, size = asWhole, copy(dst[at+recordHeader:], content[:])
	}
	putRecord(dst[at:], n, form, size)
	return dst[:at+recordHeader+size]
}

// seemsSparse reports whether a third of a sample of a page's words are zero.
func seemsSparse(content *page) bool {
	const step, needed = 252, 6 // of 17 words, at all offsets within a cache line
	zeros := 0
	for at := 0; at < mem.PageSize; at += step {
		if [wordSize]byte(content[at:]) == [wordSize]byte{} {
			zeros++
		}
	}
	return zeros >= needed
}

// changes checks the records of an entry, and keeps them until the checkpoint is whole.
func (d *Decoder) changes(entry []byte) error {
	if len(entry) <= len(padding) {
		return corrupt("its changes are malformed")
	}
	for b := entry; len(b) > len(padding); d.next.Sent++ {
		n, form, size := recordAt(b)
		switch {
		case recordHeader+size+len(padding) > len(b), form > asWhole, size > mem.PageSize,
			form == asWhole && size != mem.PageSize:
			return corrupt("its changes are malformed")
		case n >= len(d.memory)/mem.PageSize:
			return corrupt("a page is beyond the memory")
		case d.next.Sent >= maxListed:
			return errTooManyPages
		}
		b = b[recordHeader+size:]
	}
	d.records = append(d.records, entry)
	return nil
}

// applyRecords changes the memory by the records that were kept.
func (d *Decoder) applyRecords() {
	for _, b := range d.records {
		for len(b) > len(padding) {
			n, form, size := recordAt(b)
			to := pageOf(d.memory, n)
			switch b = b[recordHeader:]; form {
			case asDelta:
				applyChanges(to, b, size)
				d.hashes.forget(n)
			case asSparse:
				clear(to[:])
				applyChanges(to, b, size)
				d.hashes.Note(n, to[:])
			case asWhole:
				copy(to[:], b)
				d.hashes.Note(n, to[:])
			}
			b = b[size:]
		}
	}
	clear(d.records)
	d.records = d.records[:0]
}

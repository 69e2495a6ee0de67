package target

import (
	"errors"
	"hash/crc32"
	"maps"
	"slices"
)

// The Reserved area begins with four slots for records. A record with an even sequence number is in
// slots 0 and 1, the next one in 2 and 3. So a torn write spares the record before it, and a
// damaged slot doesn't bring back an older record, in which a fenced port is still registered.
//
//	magic (8), CRC32C of all that follows (4), length of the record (4), sequence number (8),
//	generation (4), type of the reservation (1),
//	for each port: key (8), 1 if it is the holder (1), length of the name (1), name
const (
	recordMagic  = "DuetPR\x00\x01"
	recordHeader = 29
	slotSize     = 64 << 10 // more than maxStatus, and a record is shorter than the full status
)

var (
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	errDamaged = errors.New("all four copies are damaged")
)

func encodeRecord(s *state, sequence uint64) []byte {
	b := append([]byte(recordMagic), make([]byte, 8)...)
	b = append(be.AppendUint32(be.AppendUint64(b, sequence), s.generation), byte(s.kind))
	for _, port := range slices.Sorted(maps.Keys(s.keys)) {
		var holder byte
		if port == s.holder {
			holder = 1
		}
		b = append(append(be.AppendUint64(b, s.keys[port]), holder, byte(len(port))), port...)
	}
	be.PutUint32(b[12:], uint32(len(b)))
	be.PutUint32(b[8:], crc32.Checksum(b[12:], castagnoli))
	return b
}

// decodeRecord returns nil unless a slot begins with a whole record.
func decodeRecord(b []byte) (s *state, sequence uint64) {
	if len(b) < recordHeader || string(b[:8]) != recordMagic {
		return nil, 0
	}
	n := int(be.Uint32(b[12:]))
	if n < recordHeader || n > len(b) || be.Uint32(b[8:]) != crc32.Checksum(b[12:n], castagnoli) {
		return nil, 0
	}
	s = &state{generation: be.Uint32(b[24:]), kind: kind(b[28]), keys: map[string]uint64{}}
	for rest := b[recordHeader:n]; len(rest) > 0; rest = rest[10+int(rest[9]):] {
		if len(rest) < 10 || len(rest) < 10+int(rest[9]) || rest[9] == 0 || be.Uint64(rest) == 0 {
			return nil, 0
		}
		port := string(rest[10:][:rest[9]])
		if s.keys[port] = be.Uint64(rest); rest[8] != 0 {
			s.holder = port
		}
	}
	needsHolder := s.kind != 0 && !s.kind.heldByAll()
	if s.kind != 0 && !s.kind.valid() || needsHolder != (s.holder != "") || len(s.fullStatus()) > maxStatus {
		return nil, 0
	}
	return s, be.Uint64(b[16:])
}

// load reads the newest record. Only four slots of zeros mean that nobody has ever registered.
func (t *Target) load() error {
	r, blank := &t.registry, true
	for slot := range int64(4) {
		b, err := t.cfg.Store.Read(slot*slotSize, slotSize)
		if err != nil && !errors.Is(err, ErrMedium) {
			return err
		}
		blank = blank && err == nil && zeros(b)
		if s, sequence := decodeRecord(b); s != nil && sequence > r.sequence {
			r.saved, r.sequence = s, sequence
		}
	}
	switch {
	case blank:
		r.saved = &state{keys: map[string]uint64{}}
		r.latest = r.saved
		return nil
	case r.saved == nil:
		return errDamaged
	}
	r.latest = r.saved
	// The last leader may have written this record and not flushed it.
	return t.cfg.Store.Flush()
}

// writeRecord stores s behind the record with a sequence number. It returns the number of the
// newest record that is known to be durable.
func (t *Target) writeRecord(s *state, sequence uint64) (uint64, error) {
	records := []*state{s}
	if sequence == 0 {
		// A torn first record would look like damage. An empty one fits a sector, so it can't tear.
		records = []*state{{}, s}
	}
	for _, s := range records {
		record, bs := encodeRecord(s, sequence+1), t.cfg.BlockSize
		b := make([]byte, slotSize+(len(record)+bs-1)/bs*bs)
		copy(b, record)
		copy(b[slotSize:], record)
		if err := t.cfg.Store.Write(int64((sequence+1)%2)*2*slotSize, b); err != nil {
			return sequence, err
		}
		if err := t.cfg.Store.Flush(); err != nil {
			return sequence, err
		}
		sequence++
	}
	return sequence, nil
}

package iscsi

import (
	"context"
	"encoding/binary"
	"errors"
)

const actionLBAStatus, lbaStatusSize = 0x12, 24

// cdbLBAStatus is GET LBA STATUS with room for one descriptor (SBC-3 section 5.6).
func cdbLBAStatus(lba uint64) cdb {
	c := cdbBlocks(scsiServiceIn16, lba, lbaStatusSize)
	c[1] = actionLBAStatus
	return c
}

// Hole says how many blocks from lba on are alike, and whether they are unmapped, and so zeros. It
// fails with ErrUnsupported unless the target tells that. Linux's own doesn't.
func (s *Session) Hole(ctx context.Context, lba uint64) (n uint64, hole bool, err error) {
	const op, deallocated, anchored = "GET LBA STATUS", 1, 2
	if err := s.checkRange(op, lba, 1); err != nil {
		return 0, false, err
	}
	if !s.ThinZeroes() || s.noLBAStatus.Load() {
		return 0, false, ErrUnsupported
	}
	answer := make([]byte, lbaStatusSize)
	_, err = s.exec(ctx, command{op: op, cdb: cdbLBAStatus(lba), in: answer, short: true})
	first, blocks := binary.BigEndian.Uint64(answer[8:]), uint64(binary.BigEndian.Uint32(answer[16:]))
	if _, refused := errors.AsType[*CommandError](err); refused || err == nil && (first > lba || lba-first >= blocks) {
		s.noLBAStatus.Store(true)
		return 0, false, ErrUnsupported
	}
	state := answer[20] & 0x0f
	return blocks - (lba - first), state == deallocated || state == anchored, err
}

package iscsi

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"golang.org/x/sync/errgroup"
)

// blockLimits are the fields of page B0h that matter here (SBC-3 section
// 6.5.3). Zero means that the target doesn't say.
type blockLimits struct {
	compareAndWrite byte   // blocks
	transfer        uint32 // blocks of one READ or WRITE
	unmap           uint32 // blocks of one UNMAP; all ones: no limit
	writeSame       uint64 // blocks of one WRITE SAME

	optimal            uint32 // see Geometry
	granule, granuleAt uint32
}

func parseBlockLimits(body []byte) (l blockLimits) {
	if len(body) >= 2 {
		l.compareAndWrite = body[1]
	}
	if len(body) >= 8 {
		l.transfer = binary.BigEndian.Uint32(body[4:])
	}
	if len(body) >= 20 {
		l.unmap = binary.BigEndian.Uint32(body[16:])
	}
	if len(body) >= 32 {
		l.optimal, l.granule = binary.BigEndian.Uint32(body[8:]), binary.BigEndian.Uint32(body[24:])
		if at := binary.BigEndian.Uint32(body[28:]); at>>31 != 0 { // UGAVALID
			l.granuleAt = at &^ (1 << 31)
		}
	}
	if len(body) >= 40 {
		l.writeSame = binary.BigEndian.Uint64(body[32:])
	}
	return l
}

// maxZero limits the bytes that one WRITE SAME covers, so that none takes long
// enough to be taken for lost.
const maxZero = 64 << 20

// maxUnmap is the same for UNMAP, which writes nothing.
const maxUnmap = 1 << 30

// Zero fills n blocks from lba on with zeros, by WRITE SAME(16) (SBC-3 section
// 5.43), so that none of them goes over the network, or by WRITE where the target
// can't do that. As with Write, Sync makes it last, and after an error each block
// may be old or zero.
func (s *Session) Zero(ctx context.Context, lba, n uint64) error {
	const op = "WRITE SAME"
	if err := s.checkRange(op, lba, n); err != nil {
		return err
	}
	bs := uint64(s.unit.blockSize)
	most, block := s.sameBlocks(maxZero), make([]byte, bs)
	for n > 0 {
		k := min(n, most)
		var err error = ErrUnsupported
		if !s.noWriteSame.Load() {
			_, err = s.exec(ctx, command{op: op, cdb: cdbBlocks(scsiWriteSame16, lba, uint32(k)), out: block})
		}
		if errors.Is(err, ErrUnsupported) {
			s.noWriteSame.Store(true)
			k = min(k, goodImmediate/bs)
			err = s.Write(ctx, lba, make([]byte, k*bs))
		}
		if err != nil {
			return err
		}
		lba, n = lba+k, n-k
	}
	return nil
}

// CanZeroThin says that the target claims to do ZeroThin (LBPWS and LBPRZ).
func (s *Session) CanZeroThin() bool {
	return s.unit.unmapSame && (s.unit.zeroes || s.unit.capacity.zeroes)
}

// ZeroThin is Zero by WRITE SAME(16) with the UNMAP bit: the target gives the blocks back to its
// pool, and has to write zeros to those that it keeps. After Unmap, those may keep their data.
// Linux's target treats both commands alike, so a caller should try it first. It fails with
// ErrUnsupported unless CanZeroThin.
func (s *Session) ZeroThin(ctx context.Context, lba, n uint64) error {
	const op, unmapBit = "WRITE SAME", 0x08
	if err := s.checkRange(op, lba, n); err != nil {
		return err
	}
	if !s.CanZeroThin() {
		return s.named(fmt.Errorf("%s with UNMAP: %w", op, ErrUnsupported))
	}
	most, block := s.sameBlocks(maxUnmap), make([]byte, s.unit.blockSize)
	// Linux's target takes 2 MiB of a file at a time. After a failure, the commands under way go
	// on to their end: one that is given up may land late.
	all, failed := errgroup.WithContext(context.Background())
	all.SetLimit(piecesAtOnce)
	for at := uint64(0); at < n && failed.Err() == nil; at += most {
		c := cdbBlocks(scsiWriteSame16, lba+at, uint32(min(n-at, most)))
		c[1] = unmapBit
		all.Go(func() error {
			_, err := s.exec(ctx, command{op: op, cdb: c, out: block})
			return err
		})
	}
	return all.Wait()
}

// sameBlocks is how many blocks one WRITE SAME covers, of at most so many bytes.
func (s *Session) sameBlocks(bytes uint64) uint64 {
	most := bytes / uint64(s.unit.blockSize)
	if l := s.unit.limits.writeSame; l > 0 {
		return min(most, l)
	}
	return most
}

// Geometry is how a logical unit wants to be used, in its blocks. A target that says nothing has groups of one block.
type Geometry struct {
	Physical, Aligned  uint32 // blocks that the target writes at once, and the first block where such a group begins
	Optimal            uint32 // blocks of the fastest transfer; 0: not said
	Granule, GranuleAt uint32 // blocks that the target takes back at once, and the first block where such a group begins
}

// Geometry returns what the target says about the unit (SBC-3, sections 5.16.2 and 6.5.3).
func (s *Session) Geometry() Geometry {
	u := &s.unit
	return Geometry{
		Physical: max(1, u.physical), Aligned: u.aligned, Optimal: u.limits.optimal,
		Granule: max(1, u.limits.granule), GranuleAt: u.limits.granuleAt,
	}
}

// ThinZeroes says that the target takes blocks back by Unmap, and that those read as zeros from then on.
func (s *Session) ThinZeroes() bool { return s.unit.unmap && (s.unit.zeroes || s.unit.capacity.zeroes) }

// Thin says that the target takes blocks back by Unmap.
func (s *Session) Thin() bool { return s.unit.unmap }

// Unmap tells the target that n blocks from lba on hold nothing any more (UNMAP,
// SBC-3 section 5.34): their content is anything from then on, until they are
// written, but where ThinZeroes says so. There a block keeps its content or is zeros. ErrUnsupported says that the target keeps all blocks anyway.
func (s *Session) Unmap(ctx context.Context, lba, n uint64) error {
	const op = "UNMAP"
	if err := s.checkRange(op, lba, n); err != nil {
		return err
	}
	if !s.unit.unmap {
		return s.named(fmt.Errorf("%s: %w", op, ErrUnsupported))
	}
	most := uint64(maxUnmap / s.unit.blockSize)
	if l := s.unit.limits.unmap; l > 0 {
		most = min(most, uint64(l))
	}
	for n > 0 {
		k := min(n, most)
		p := unmapParameters(lba, uint32(k))
		c := cdb{scsiUnmap}
		binary.BigEndian.PutUint16(c[7:], uint16(len(p)))
		if _, err := s.exec(ctx, command{op: op, cdb: c, out: p}); err != nil {
			return err
		}
		lba, n = lba+k, n-k
	}
	return nil
}

// unmapParameters is UNMAP's parameter list with one descriptor: length of what
// follows (2 bytes), of the descriptors (2), reserved (4); then address (8), number of
// blocks (4), reserved (4).
func unmapParameters(lba uint64, blocks uint32) []byte {
	p := make([]byte, 24)
	binary.BigEndian.PutUint16(p, 22)
	binary.BigEndian.PutUint16(p[2:], 16)
	binary.BigEndian.PutUint64(p[8:], lba)
	binary.BigEndian.PutUint32(p[16:], blocks)
	return p
}

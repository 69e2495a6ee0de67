package volume

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/duet-ft/duet/hvd/internal/signature"
	"github.com/duet-ft/duet/hvd/iscsi"
)

const (
	// MinBytes is the smallest volume worth formatting, in bytes.
	MinBytes = 64 << 20
	// mustBeEmptyHead and mustBeEmptyTail are the parts of a volume in which
	// whoever owns it leaves traces, and which Format writes to.
	mustBeEmptyHead = alignment + metadataSize
	mustBeEmptyTail = 1 << 20
)

// Format makes an empty volume Duet's. It refuses, in one line, whatever isn't
// all zeros in its first 17 MiB and its last 1 MiB: nobody's data is ever
// overwritten. ErrFormatted: it's Duet's already. A Format that died half way
// is completed. Two hosts may try at once: one of them succeeds. One that can't write for 20 s gives up, as a late write would undo what the other has
// made of the volume since.
func Format(ctx context.Context, b Blocks) error {
	if err := fits(b); err != nil {
		return err
	}
	switch _, err := Open(ctx, b); {
	case err == nil:
		return ErrFormatted
	case !errors.Is(err, ErrNotDuet) && ours(ctx, b):
		return err
	}
	s := blank(b)
	s.id = randomGUID()
	unfinished, err := checkEmpty(ctx, b, s)
	if err != nil {
		return err
	}
	limited, cancel := context.WithTimeout(ctx, lockLease)
	defer cancel()
	if unfinished != nil {
		s = *unfinished
	} else {
		err = claim(limited, b, s)
	}
	if err == nil {
		err = lay(limited, b, s)
	}
	if errors.Is(err, iscsi.ErrReservationConflict) {
		// A host that waits for the volume reserves it as soon as one copy of the GPT is there, and writes the other copy itself.
		if v, unopened := Open(ctx, b); unopened == nil && v.ID() == s.id {
			return nil
		}
	}
	if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
		return fmt.Errorf("formatting the volume took %v and was given up; it is too slow right now: try again later (%w)", lockLease, err)
	}
	return err
}

// Vacant says in one line why Format would refuse a volume that isn't Duet's, nil
// if it's empty and large enough. It reads 18 MiB and writes nothing.
func Vacant(ctx context.Context, b Blocks) error {
	if err := fits(b); err != nil {
		return err
	}
	_, err := checkEmpty(ctx, b, blank(b))
	return err
}

// blank is the superblock that Format gives a volume, but for its name.
func blank(b Blocks) superblock {
	blocks, bs := b.Capacity()
	return superblock{blockSize: uint32(bs), blocks: blocks, first: alignment / uint64(bs)}
}

// fits checks a volume's capacity.
func fits(b Blocks) error {
	blocks, bs := b.Capacity()
	if n := blocks * uint64(bs); n < MinBytes {
		return fmt.Errorf("volume has %s; at least %s are needed", size(n), size(MinBytes))
	}
	if bs != 512 && bs != 4096 {
		return fmt.Errorf("volume has blocks of %d bytes; 512 or 4096 are supported", bs)
	}
	return nil
}

// ours says that an unreadable volume is nevertheless Duet's, so that the
// damage is what to report. A Format that died before the GPT's first block
// was written isn't damage.
func ours(ctx context.Context, b Blocks) bool {
	_, bs := b.Capacity()
	head, err := readBytes(ctx, b, 0, 2*alignment)
	if err != nil {
		return true
	}
	_, err = decodeSuperblock(head[alignment:][:bs])
	return !errors.Is(err, ErrNotDuet) && !isZero(head[:2*bs])
}

// claim writes the superblock by COMPARE AND WRITE, so that one host does.
func claim(ctx context.Context, b Blocks, s superblock) error {
	_, bs := b.Capacity()
	block := make([]byte, bs)
	copy(block, s.encode())
	swapped, err := SwapDurably(ctx, b, s.first, make([]byte, bs), block)
	switch {
	case err != nil:
		return err
	case !swapped:
		return errors.New("another host is formatting the volume; try again")
	}
	return nil
}

// lay writes all but the superblock. The GPT comes last: with it, the volume is
// formatted.
func lay(ctx context.Context, b Blocks, s superblock) error {
	blocks, bs := b.Capacity()
	v := &Volume{b: b, first: s.first}
	for i, at := range slotAt {
		p, err := definitions{generation: 1}.encode(i)
		if err != nil {
			return err
		}
		if err := writeDurably(ctx, b, v.lba(at), p); err != nil {
			return err
		}
	}
	if err := writeDurably(ctx, b, v.lba(lockAt), lockRecord{generation: 1}.encode(bs)); err != nil {
		return err
	}
	t := &table{disk: s.id, blocks: blocks, blockSize: bs}
	t.parts[0] = partition{
		typ: TypeMetadata, id: partitionID(s.id, "", ""), name: "duet",
		first: s.first, last: s.first + metadataSize/uint64(bs) - 1,
	}
	return writeTable(ctx, b, t)
}

// checkEmpty makes sure that nobody's data is on the volume. It returns the
// superblock of a Format that died before it wrote a GPT.
func checkEmpty(ctx context.Context, b Blocks, s superblock) (unfinished *superblock, err error) {
	blocks, bs := b.Capacity()
	head, err := readBytes(ctx, b, 0, mustBeEmptyHead)
	if err != nil {
		return nil, err
	}
	tail, err := readBytes(ctx, b, blocks*uint64(bs)-mustBeEmptyTail, mustBeEmptyTail)
	if err != nil {
		return nil, err
	}
	if isZero(head) && isZero(tail) {
		return nil, nil
	}
	if old, err := decodeSuperblock(head[alignment:][:bs]); err == nil && isZero(head[:alignment]) {
		l, err := decodeLock(head[alignment+lockAt:][:bs])
		if err == nil && l.generation > 1 {
			return nil, fmt.Errorf("the volume is Duet's and has VM definitions, but its GPT is gone: %w; restore it with sgdisk", ErrDamaged)
		}
		if old.blocks == s.blocks && old.blockSize == s.blockSize && old.first == s.first {
			return &old, nil
		}
	}
	return nil, fmt.Errorf("the volume holds %s; %w", foreign(head, tail, bs), ErrForeign)
}

// foreign names what is on a volume, from its beginning and its end.
func foreign(head, tail []byte, blockSize int) string {
	if h, err := decodeHeader(head[blockSize:2*blockSize], 1, 1<<62); !errors.Is(err, errNoGPT) {
		n := 0
		at := h.array * uint64(blockSize)
		if err == nil && at < uint64(len(head)) {
			if parts, err := decodeEntries(h, head[at:]); err == nil {
				for _, p := range parts {
					if p.typ != (GUID{}) {
						n++
					}
				}
			}
		}
		switch {
		case err != nil:
			return "a damaged GPT"
		case n == 1:
			return "a GPT with 1 partition that isn't Duet's"
		}
		return fmt.Sprintf("a GPT with %d partitions that aren't Duet's", n)
	}
	if name := signature.FileSystem(head); name != "" {
		return name
	}
	if head[510] == 0x55 && head[511] == 0xaa {
		n := 0
		for i := range 4 {
			if head[446+16*i+4] != 0 {
				n++
			}
		}
		return fmt.Sprintf("an MBR partition table with %d partitions", n)
	}
	if bytes.Equal(tail[len(tail)-blockSize:][:8], []byte(gptSignature)) {
		return "the backup of a GPT that isn't Duet's"
	}
	if isZero(head) {
		return "data at its end"
	}
	return "data that isn't Duet's"
}

package arbiter

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"github.com/duet-ft/duet/ftlink/pair"
)

// CounterSize is the size of a counter's block, in bytes: a whole page, so that no disk has to read before it writes.
//
//	0    8    magic "DUETLIVE"
//	8    16   VM
//	24   u64  incarnation of the process that wrote it, big endian
//	32   u64  a number that grows with each write of that process
//	40        zero to the end
//
// A reader only asks whether the bytes have changed, so the block has neither version nor checksum, and may hold anything before its first write.
const CounterSize = 4096

const counterMagic = "DUETLIVE"

// CounterBlocks is a volume, as far as a counter needs it; an iscsi.Session is one.
type CounterBlocks interface {
	// Read fills p from block lba on.
	Read(ctx context.Context, lba uint64, p []byte) error
	// Write stores p from block lba on. All who read afterwards find it, unless the volume restarts.
	Write(ctx context.Context, lba uint64, p []byte) error
	// Logins counts the logins to the volume. A volume that restarts ends each of them.
	Logins() uint64
}

// Counter is the block in which the host that runs a VM alone shows that it lives. It is never synced, so the volume can keep it in its cache,
// and has to flush nothing for it.
type Counter struct {
	Blocks CounterBlocks
	LBA    uint64 // of its first logical block
	VM     pair.UUID
}

// Renew writes the counter. ctx should have no time limit, as pair.Renewed says.
func (c Counter) Renew(ctx context.Context, op pair.Renew) pair.Renewed {
	p := append(append(make([]byte, 0, CounterSize), counterMagic...), c.VM[:]...)
	p = binary.BigEndian.AppendUint64(p, op.Count.Incarnation)
	p = binary.BigEndian.AppendUint64(p, op.Count.N)
	if err := c.Blocks.Write(ctx, c.LBA, p[:CounterSize]); err != nil {
		return pair.Renewed{Op: op.Op, Err: fmt.Errorf("can't write the counter: %w", err)}
	}
	return pair.Renewed{Op: op.Op}
}

// Read reads the counter.
func (c Counter) Read(ctx context.Context, op pair.ReadCounter) pair.Counted {
	p := make([]byte, CounterSize)
	if err := c.Blocks.Read(ctx, c.LBA, p); err != nil {
		return pair.Counted{Op: op.Op, Err: fmt.Errorf("can't read the counter: %w", err)}
	}
	sum := sha256.Sum256(p[:MinSize])
	return pair.Counted{Op: op.Op, Mark: binary.BigEndian.Uint64(sum[:]), Login: c.Blocks.Logins()}
}

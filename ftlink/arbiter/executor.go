package arbiter

import (
	"context"
	"errors"
	"fmt"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/ftlink/persist"
)

// Blocks is a volume, as far as the arbiter needs it. len(p), len(old) and
// len(new) are one logical block.
type Blocks interface {
	// Read fills p with block lba.
	Read(ctx context.Context, lba uint64, p []byte) error
	// CompareAndWrite replaces block lba by new if it holds old, atomically,
	// and says whether it did (SBC-4, COMPARE AND WRITE; false is status CHECK
	// CONDITION with sense key MISCOMPARE). After an error nothing is known:
	// the command may take effect, even later. It is never repeated inside.
	CompareAndWrite(ctx context.Context, lba uint64, old, new []byte) (bool, error)
	// Sync makes what was written before survive a loss of the volume's power.
	Sync(ctx context.Context) error
}

// Executor carries out the operations on one VM's arbiter block. It keeps no
// state, so operations may overlap.
type Executor struct {
	Blocks Blocks
	LBA    uint64 // of the block
	Size   int    // of a logical block, bytes
	VM     pair.UUID
	// Settle waits for the commands that the volume has accepted, as far as the target allows;
	// iscsi.Session.Settle. nil: the volume works on one COMPARE AND WRITE at a time.
	Settle func(context.Context) error
	// Drain returns when no COMPARE AND WRITE of the block that a rival has begun can write any
	// more, on a target where Settle doesn't ensure that. nil: it isn't needed.
	Drain func(context.Context) error
}

// Read returns the block.
func (x *Executor) Read(ctx context.Context) (pair.Block, error) {
	p := make([]byte, max(x.Size, MinSize))
	if err := x.Blocks.Read(ctx, x.LBA, p); err != nil {
		return pair.Block{}, fmt.Errorf("can't read the arbiter block: %w", err)
	}
	b, err := Decode(p)
	if err != nil {
		return pair.Block{}, err
	}
	if b.VM != x.VM {
		return pair.Block{}, fmt.Errorf("%w: it belongs to VM %v, want %v", ErrOther, b.VM, x.VM)
	}
	return b, nil
}

// Do carries out one operation and returns its answer.
func (x *Executor) Do(ctx context.Context, op pair.Arbiter) pair.ArbiterDone {
	done := pair.ArbiterDone{Op: op.Op}
	if op.Kind == pair.Swap {
		done.Answer, done.Block, done.Err = x.swap(ctx, op.Old, op.New)
		return done
	}
	b, err := x.Read(ctx)
	if err != nil {
		done.Err = err
		return done
	}
	done.Answer, done.Block = pair.Current, b
	return done
}

// swap replaces old by new. It counts only once new is durable and no rival can overwrite it.
// Finding old tells nothing, since an attempt may still be on its way.
func (x *Executor) swap(ctx context.Context, old, new pair.Block) (pair.Answer, pair.Block, error) {
	var found pair.Block
	err := persist.Write(ctx, x.Blocks, func() (err error) {
		found, err = x.write(ctx, old, new)
		return err
	})
	if err == nil {
		if found, err = x.readBack(ctx, new); err != nil {
			return pair.Unknown, pair.Block{}, err
		}
	}
	switch {
	case found == new && err == nil:
		return pair.Swapped, new, nil
	case found != new && found != old && found.Epoch != 0:
		return pair.Current, found, nil
	case err == nil:
		err = errors.New("the volume has lost the write")
	}
	return pair.Unknown, pair.Block{}, fmt.Errorf("arbiter block: outcome unknown: %w", err)
}

// write puts new in the place of old. If an earlier attempt has done so, it writes new over
// itself, because the flush of that attempt may have failed. found is what it has read, if anything.
func (x *Executor) write(ctx context.Context, old, new pair.Block) (found pair.Block, err error) {
	content := Encode(new, x.Size)
	ok, err := x.Blocks.CompareAndWrite(ctx, x.LBA, Encode(old, x.Size), content)
	if !ok {
		var rerr error
		if found, rerr = x.Read(ctx); found == new {
			ok, err = x.Blocks.CompareAndWrite(ctx, x.LBA, content, content)
		}
		err = errors.Join(err, rerr)
	}
	if !ok && err == nil {
		err = errors.New("the volume says that the arbiter block differs, but it doesn't")
	}
	return found, err
}

// readBack reads the block after the swaps that compared it before new was written. On Linux's
// target these may succeed as well (iscsi.Registrant.WorthSwapping), and the last write counts.
//
// Drain disturbs the rivals, so it is used only for a SOLO block that is still there. No other
// kind of block lets anybody act alone.
func (x *Executor) readBack(ctx context.Context, new pair.Block) (pair.Block, error) {
	if x.Settle != nil {
		if err := x.Settle(ctx); err != nil {
			return pair.Block{}, err
		}
	}
	if b, err := x.Read(ctx); b != new || x.Drain == nil || new.Kind != pair.Solo {
		return b, err
	}
	if err := x.Drain(ctx); err != nil {
		return pair.Block{}, err
	}
	return x.Read(ctx)
}

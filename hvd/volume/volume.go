package volume

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"
)

// Volume is an open volume. Its methods may be called concurrently. Nothing is
// kept in memory: other hosts change the volume, too.
type Volume struct {
	b     Blocks
	id    GUID
	first uint64 // block of the partition "duet"
	host  string // for messages of other hosts

	onRepair  func(piece string, fault error) // may be nil
	mayExtend func() bool                     // see AllowExtents; nil: no
	// endScratch is described at OnCrowded, and may be nil.
	endScratch func(context.Context, Draft)

	// Timing of the lock; see the package comment.
	lease, steal, poll time.Duration
}

// Timing of the lock on the definitions.
const (
	lockLease = 20 * time.Second
	lockSteal = 60 * time.Second
	lockPoll  = 50 * time.Millisecond
)

// Extent is a range of blocks of the volume.
type Extent struct {
	FirstLBA uint64
	Blocks   uint64
}

// Open checks that the volume is formatted for Duet. ErrNotDuet says that it
// isn't. Damage that another copy makes up for is no error: Inspect finds it,
// and Repair puts it right. Where only the newest VM definitions are damaged, it
// returns the volume beside ErrDamaged, for Rollback.
func Open(ctx context.Context, b Blocks) (*Volume, error) {
	t, err := readTable(ctx, b)
	if err != nil {
		if errors.Is(err, errNoGPT) {
			return nil, ErrNotDuet
		}
		return nil, err
	}
	p, err := t.metadata()
	if err != nil {
		return nil, err
	}
	s, _, err := superblockOf(ctx, b, t, p)
	if err != nil {
		return nil, err
	}
	host, err := os.Hostname()
	if err != nil {
		host = "unnamed host"
	}
	v := &Volume{b: b, id: s.id, first: p.first, host: host, lease: lockLease, steal: lockSteal, poll: lockPoll}
	_, err = v.Definitions(ctx)
	return v, err
}

// OnRepair has f told, in one line, of each damaged piece of metadata that an
// update writes again on its way. Set it before use.
func (v *Volume) OnRepair(f func(line string)) {
	if v.onRepair = nil; f != nil {
		v.onRepair = func(piece string, fault error) {
			f(fmt.Sprintf("volume's %s was repaired from an undamaged copy; it was: %v", piece, fault))
		}
	}
}

// OnRepairOf is OnRepair with the piece and its fault in place of a line.
func (v *Volume) OnRepairOf(f func(piece string, fault error)) { v.onRepair = f }

// AllowExtents lets updates write definitions of version 6 while f says that both hosts read them.
// Without it, a change that would turn the volume into that format fails with ErrOldFormat. Set it
// before use.
func (v *Volume) AllowExtents(f func() bool) { v.mayExtend = f }

func (v *Volume) extentsAllowed() bool { return v.mayExtend != nil && v.mayExtend() }

// Reopen opens the volume by another way to its blocks.
func (v *Volume) Reopen(ctx context.Context, b Blocks) (*Volume, error) {
	w, err := Open(ctx, b)
	if err == nil {
		w.onRepair, w.mayExtend, w.endScratch = v.onRepair, v.mayExtend, v.endScratch
	}
	return w, err
}

// repaired tells of a piece that was damaged and is good again.
func (v *Volume) repaired(piece string, fault error) {
	if v.onRepair != nil && fault != nil {
		v.onRepair(piece, fault)
	}
}

// ID identifies the volume; both hosts of a pair must see the same.
func (v *Volume) ID() GUID { return v.id }

// Blocks returns what the volume was opened on.
func (v *Volume) Blocks() Blocks { return v.b }

// lba turns an offset in the partition "duet" into a block of the volume.
func (v *Volume) lba(offset uint64) uint64 {
	_, bs := v.b.Capacity()
	return v.first + offset/uint64(bs)
}

// ArbiterLBA is the block that decides over the VM in a slot, 0 to 63. Its
// content belongs to the arbiter; zeros mean that it was never used.
func (v *Volume) ArbiterLBA(slot int) uint64 {
	if slot < 0 || slot >= MaxVMs {
		panic(fmt.Sprintf("volume: no arbiter block %d", slot))
	}
	return v.lba(arbiterAt + uint64(slot)*arbiterStride)
}

// CounterLBA is the first block of the 4096 bytes in which the host that runs the VM in a slot alone shows that it lives; see arbiter.Counter.
func (v *Volume) CounterLBA(slot int) uint64 {
	return v.ArbiterLBA(slot) + v.lba(counterAt) - v.lba(arbiterAt)
}

// StampsLBA is the first block of a slot's two stamps, which show how far its VM has written.
func (v *Volume) StampsLBA(slot int) uint64 { return v.lba(stampsAt + uint64(slot)*stampsSize) }

// EraLBA is the first block of the count of older states that the owner has accepted.
func (v *Volume) EraLBA() uint64 { return v.lba(eraAt) }

// HasEnd reports whether the GPT's backup is where the GPT expects it. A copy that broke off lacks
// it, also on a larger unit.
func (v *Volume) HasEnd(ctx context.Context) (bool, error) {
	blocks, bs := v.b.Capacity()
	head := make([]byte, bs)
	if err := v.b.Read(ctx, gptHeaderLBA, head); err != nil {
		return false, err
	}
	h, err := decodeHeader(head, gptHeaderLBA, blocks)
	if err != nil { // then the volume was opened by the backup
		return true, nil
	}
	if h.other >= blocks {
		return false, nil
	}
	if _, err = readTableAt(ctx, v.b, h.other); err != nil && isIOError(err) {
		return false, err
	}
	return err == nil, nil
}

// Definitions returns the VMs, sorted by name.
func (v *Volume) Definitions(ctx context.Context) ([]Definition, error) {
	d, _, err := v.load(ctx)
	return d.vms, err
}

// Definition returns the VM with that name, or ErrNotFound.
func (v *Volume) Definition(ctx context.Context, name string) (Definition, error) {
	d, _, err := v.load(ctx)
	if err != nil {
		return Definition{}, err
	}
	i, err := d.index(name, "")
	if err != nil {
		return Definition{}, err
	}
	return d.vms[i], nil
}

// Disk returns where a VM's disk lies, whether it is ready or not. It fails for a disk in several
// pieces: see Extents.
func (v *Volume) Disk(ctx context.Context, vm, disk string) (Extent, error) {
	list, err := v.Extents(ctx, vm, disk)
	if err != nil {
		return Extent{}, err
	}
	if len(list) > 1 {
		return Extent{}, fmt.Errorf("disk %q of VM %q lies in %d pieces: %w", disk, vm, len(list), errors.ErrUnsupported)
	}
	return list[0], nil
}

// Extents returns where a VM's disk lies, whether it is ready or not.
func (v *Volume) Extents(ctx context.Context, vm, disk string) ([]Extent, error) {
	list, _, err := v.disk(ctx, vm, disk)
	return list, err
}

func (v *Volume) disk(ctx context.Context, vm, disk string) (list []Extent, k DiskDef, err error) {
	d, t, err := v.state(ctx)
	if err != nil {
		return nil, k, err
	}
	i, n, err := d.disk(Definition{Name: vm}, disk)
	if err != nil {
		return nil, k, err
	}
	k = d.vms[i].Disks[n]
	list, err = d.areasOf(d.vms[i]).place(vm, k, t.blockSize)
	return list, k, err
}

// OpenAnyDisk is OpenDisk, whether the disk is ready or not.
func (v *Volume) OpenAnyDisk(ctx context.Context, vm, disk string) (*DiskIO, error) {
	list, _, err := v.disk(ctx, vm, disk)
	if err != nil {
		return nil, err
	}
	return OpenExtents(v.b, list)
}

// OpenDisk returns a VM's disk for reading and writing. ErrNotReady: what it
// holds is no disk's content.
func (v *Volume) OpenDisk(ctx context.Context, vm, disk string) (*DiskIO, error) {
	list, k, err := v.disk(ctx, vm, disk)
	if err == nil {
		err = k.Ready(vm)
	}
	if err != nil {
		return nil, err
	}
	return OpenExtents(v.b, list)
}

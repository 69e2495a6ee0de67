package volume

import (
	"bytes"
	"compress/flate"
	"context"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
)

// Layout of a VM's partition "duet:<vm>:+", in bytes; see the package comment.
const (
	extrasName     = "+" // no disk can be called so
	extrasSize     = 3 << 20
	variablesSlot  = 1 << 20
	variablesMagic = "DUETVARS"
	// SeedSize is the size of the disk from which cloud-init reads, in bytes.
	SeedSize = 1 << 20
)

// hasExtras says that the VM needs such a partition.
func (d Definition) hasExtras() bool { return d.Boot == BootFirmware || d.CloudInit != nil }

// addExtras gives a VM that partition, if it needs one and has none. With atEnd it goes to the end of the free space, where it is
// least in the way of a disk that grows.
func (u *update) addExtras(a areas, d Definition, atEnd bool) error {
	if !d.hasExtras() || a[extrasName] != nil {
		return nil
	}
	bs := uint64(u.table.blockSize)
	n := extrasSize / bs
	small := func(g Extent) bool { return g.Blocks < n }
	gaps := slices.DeleteFunc(u.unplanned(), small)
	if len(gaps) == 0 {
		gaps = slices.DeleteFunc(u.free(), small)
	}
	if len(gaps) == 0 {
		return fmt.Errorf("room for firmware variables and cloud-init of VM %q: %w: %s wanted in one piece", d.Name, ErrFull, size(extrasSize))
	}
	first := gaps[0].FirstLBA
	if atEnd {
		first = gaps[len(gaps)-1].end() - n
	}
	a[extrasName] = []Extent{{first, n}}
	for slot := range uint64(2) { // a former VM's variables may lie there
		u.write(first+slot*variablesSlot/bs, make([]byte, bs))
	}
	return nil
}

// Extras is what a VM keeps on the volume beside its disks. Only the host that runs the VM writes it.
type Extras struct {
	variables *DiskIO
	// Seed is the disk for cloud-init, of SeedSize bytes. The host that boots the VM fills it.
	Seed *DiskIO
}

// OpenExtras returns those of a VM; nil if its definition asks for none.
func (v *Volume) OpenExtras(ctx context.Context, d Definition) (*Extras, error) {
	if !d.hasExtras() {
		return nil, nil
	}
	now, t, err := v.state(ctx)
	if err != nil {
		return nil, err
	}
	e, err := now.areasOf(d).extras(d, t.blockSize)
	if err != nil {
		return nil, err
	}
	return openExtras(v.b, e)
}

// extras finds a VM's; the zero Extent if its definition asks for none.
func (a areas) extras(d Definition, blockSize int) (Extent, error) {
	if !d.hasExtras() {
		return Extent{}, nil
	}
	list, n := a[extrasName], extrasSize/uint64(blockSize)
	if len(list) == 0 || list[0].Blocks < n {
		return Extent{}, fmt.Errorf("partition %q of VM %q %w in the volume's GPT: %w", extrasName, d.Name, ErrNotFound, ErrDamaged)
	}
	return Extent{list[0].FirstLBA, n}, nil
}

// openExtras returns those that lie at e; nil for the zero Extent.
func openExtras(b Blocks, e Extent) (x *Extras, err error) {
	if e.Blocks == 0 {
		return nil, nil
	}
	_, size := b.Capacity()
	x, bs := &Extras{}, uint64(size)
	if x.variables, err = NewDiskIO(b, Extent{e.FirstLBA, 2 * variablesSlot / bs}); err != nil {
		return nil, err
	}
	x.Seed, err = NewDiskIO(b, Extent{e.FirstLBA + 2*variablesSlot/bs, SeedSize / bs})
	return x, err
}

// Extent is where they begin; the zero value for nil.
func (x *Extras) Extent() Extent {
	if x == nil {
		return Extent{}
	}
	return x.variables.Extent()
}

// stored is a slot of variables.
type stored struct {
	generation uint64 // 0: the slot has none that can be used
	packed     []byte
	blank      bool // nothing was ever written there
}

// readVariables reads a slot. An error is one of access.
func (x *Extras) readVariables(ctx context.Context, slot int) (stored, error) {
	first, head := uint64(slot)*variablesSlot/SectorSize, make([]byte, slotHeader)
	if err := x.variables.Read(ctx, first, head); err != nil {
		return stored{}, err
	}
	le := binary.LittleEndian
	n := uint64(le.Uint32(head[12:]))
	if !sealed(head, variablesMagic) || le.Uint32(head[8:]) != 1 || n == 0 || n > variablesSlot-slotHeader {
		return stored{blank: isZero(head[:recordLen])}, nil
	}
	packed := make([]byte, roundUp(n, 4096))
	if err := x.variables.Read(ctx, first+slotHeader/SectorSize, packed); err != nil {
		return stored{}, err
	}
	if crc32.Checksum(packed[:n], castagnoli) != le.Uint32(head[24:]) {
		return stored{}, nil
	}
	return stored{generation: le.Uint64(head[16:]), packed: packed[:n]}, nil
}

// newest reads both slots, and says which one holds.
func (x *Extras) newest(ctx context.Context) (both [2]stored, slot int, err error) {
	for i := range both {
		if both[i], err = x.readVariables(ctx, i); err != nil {
			return both, 0, err
		}
	}
	if both[1].generation > both[0].generation {
		slot = 1
	}
	return both, slot, nil
}

// Variables returns the firmware's variables as they were saved last; nil if they never were. ErrDamaged: both copies are.
func (x *Extras) Variables(ctx context.Context) ([]byte, error) {
	both, slot, err := x.newest(ctx)
	switch {
	case err != nil:
		return nil, err
	case both[slot].generation > 0:
		b, err := io.ReadAll(io.LimitReader(flate.NewReader(bytes.NewReader(both[slot].packed)), variablesSlot))
		if err != nil {
			return nil, fmt.Errorf("the firmware's variables are %w: %w", ErrDamaged, err)
		}
		return b, nil
	case both[0].blank || both[1].blank: // the first write was broken off, if there was one
		return nil, nil
	}
	return nil, fmt.Errorf("both copies of the firmware's variables are %w", ErrDamaged)
}

// SaveVariables makes them last. After a power cut the volume has these or the former ones. They may have up to 1,000,000 bytes.
func (x *Extras) SaveVariables(ctx context.Context, variables []byte) error {
	both, slot, err := x.newest(ctx)
	if err != nil {
		return err
	}
	out := bytes.NewBuffer(make([]byte, slotHeader))
	w, _ := flate.NewWriter(out, flate.BestSpeed) // the level is a valid one, and a buffer takes all
	_, _ = w.Write(variables)
	_ = w.Close()
	n := out.Len()
	if n > variablesSlot {
		return fmt.Errorf("%w: %d bytes of the firmware's variables", ErrInvalid, len(variables))
	}
	b, le := append(out.Bytes(), make([]byte, -n&4095)...), binary.LittleEndian
	copy(b, variablesMagic)
	le.PutUint32(b[8:], 1)
	le.PutUint32(b[12:], uint32(n-slotHeader))
	le.PutUint64(b[16:], both[slot].generation+1)
	le.PutUint32(b[24:], crc32.Checksum(b[slotHeader:n], castagnoli))
	seal(b)
	return x.variables.Persist(ctx, uint64(1-slot)*variablesSlot/SectorSize, b)
}

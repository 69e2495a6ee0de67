package volume

import "context"

// touchAt is the block of the metadata's partition that a Gauge writes, in bytes. It is the last of the room for trials, and holds zeros.
const touchAt = metadataSize - 4096

// Gauge reads and writes a volume to measure its speed. It changes nothing.
type Gauge struct{ v *Volume }

// Gauge returns the volume's.
func (v *Volume) Gauge() Gauge { return Gauge{v} }

// Size is the volume's, in bytes.
func (g Gauge) Size() uint64 {
	blocks, size := g.v.b.Capacity()
	return blocks * uint64(size)
}

// ReadAt reads whole blocks; at is in bytes.
func (g Gauge) ReadAt(ctx context.Context, p []byte, at uint64) error {
	_, size := g.v.b.Capacity()
	return g.v.b.Read(ctx, at/uint64(size), p)
}

// Touch writes zeros over a block of zeros, and has the target keep them. The session must have joined.
func (g Gauge) Touch(ctx context.Context) error {
	_, size := g.v.b.Capacity()
	if err := g.v.b.Write(ctx, g.v.first+touchAt/uint64(size), make([]byte, size)); err != nil {
		return err
	}
	return g.v.b.Sync(ctx)
}

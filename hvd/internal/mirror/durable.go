package mirror

import (
	"bytes"

	"github.com/duet-ft/duet/hvd/internal/mirror/core"
)

// WriteDurably also gives a replacement the volume's data. That needn't be durable there, since
// the fill flushes the replacement before it takes the disk's place.
func (d *disk) WriteDurably(data []byte, off int64) error {
	if off < core.StoreOffset {
		return d.twin.WriteDurably(data, off)
	}
	d.gate.RLock()
	defer d.gate.RUnlock()
	if f := d.fill.Load(); f != nil {
		defer f.mirror(bytes.Clone(data), core.Extent{Off: off - core.StoreOffset, Len: int64(len(data))})()
	}
	return d.twin.disk().WriteDurably(data, off)
}

// Release implements core.Env.
func (d *disk) Release(upTo uint64) {
	if s := d.p.stream.Load(); s != nil {
		s.tunnels.release(upTo)
	}
}

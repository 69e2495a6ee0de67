package blk

import (
	"cmp"
	"encoding/binary"
	"fmt"
)

// MaxSectors is the size of the largest disk.
const MaxSectors = 1 << 55

// Sectors is the size that the guest sees.
func (d *Device) Sectors() uint64 { return cmp.Or(d.Grown, d.cfg.Sectors) }

// Grow enlarges the disk and notifies the driver. A size that the disk has already changes nothing.
func (d *Device) Grow(sectors uint64) error {
	if sectors > MaxSectors {
		return fmt.Errorf("a disk can't grow to %d sectors", sectors)
	}
	if sectors > d.Sectors() {
		d.Grown = sectors
		d.Transport.ConfigChanged()
	}
	return nil
}

// ReadConfig implements virtio.ConfigReader.
func (d *Device) ReadConfig(config []byte) { binary.LittleEndian.PutUint64(config, d.Sectors()) }

package disks

import (
	"testing"

	"github.com/duet-ft/duet/hvd/backup/stream"
)

// Restores, clones and rollbacks all take their definition from a stream.
func TestRestoredDisksKeepTheirSectorsAndBuses(t *testing.T) {
	def, _, err := definitionOf(&stream.Header{
		Definition: []byte(`{"name": "db", "memory_mib": 64, "disk_bus": "sata", "disks": [
			{"name": "root", "size_bytes": "1M", "ejected": true}, {"name": "data", "size_bytes": "1M", "sector_bytes": 4096, "bus": "virtio"}]}`),
		Disks: []stream.Disk{{Name: "root", Size: 1 << 20}, {Name: "data", Size: 2 << 20}},
	}, "twin")
	if err != nil || !def.Disks[0].Ejected || def.SectorBytes("root") != 512 || def.SectorBytes("data") != 4096 || def.Bus("root") != "sata" || def.Bus("data") != "virtio" {
		t.Errorf("%+v, %v", def.Disks, err)
	}
}

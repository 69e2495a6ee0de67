package volume

import (
	"fmt"
	"testing"

	"github.com/duet-ft/duet/ftlink/tenfold"
)

func TestTenfold(t *testing.T) {
	tenfold.Check(t, "VMs on a volume", MaxVMs/10, func(n int) tenfold.Parse {
		var all definitions
		for i := range n {
			all.vms = append(all.vms, Definition{
				Name: fmt.Sprintf("vm%d", i), UUID: GUID{byte(i + 1)}.String(), Slot: i, CID: 3, MAC: "02:00:00:00:00:01", MemoryMiB: 512,
				Output: OutputVerified, Disks: []DiskDef{{Name: "root", SizeBytes: 1 << 20}},
			})
		}
		b, err := all.encode(0)
		if err != nil {
			t.Fatal(err)
		}
		return func() (int, error) {
			got, err := decodeSlot(b, 0)
			return len(got.vms), err
		}
	})
}

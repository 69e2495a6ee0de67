package young

import (
	"bytes"
	"slices"
	"testing"

	"github.com/duet-ft/duet/ftlink/tenfold"
	"github.com/duet-ft/duet/hvd/boot/kallsyms"
)

func TestTenfold(t *testing.T) {
	tenfold.Check(t, "names of two long functions", 40, func(n int) tenfold.Parse {
		// Each has what is looked for at its end, so the place of a patch tells how much was read.
		size := 100 * n
		data := bytes.Repeat([]byte{0xcc}, 2*size)
		copy(data[size-5:], to(0xe8, size-5, 2*size))
		copy(data[2*size-4:], []byte{0x48, 0x83, 0xe0, makesOld})
		k := kernel{segments: []kallsyms.Segment{{Addr: base, Data: data}}, marks: map[uint64]bool{base + uint64(2*size): true}}
		unmap := slices.Repeat([]kallsyms.Symbol{{Name: "zap_pte_range", Addr: base, End: base + uint64(size)}}, n)
		fork := slices.Repeat([]kallsyms.Symbol{{Name: "copy_pte_range", Addr: base + uint64(size), End: base + uint64(2*size)}}, n)
		return func() (int, error) {
			c, err := k.cure(nil, unmap, fork)
			if err != nil {
				return 0, err
			}
			return int(c.Patches[0].Addr+1-base) / 200, nil
		}
	})
}

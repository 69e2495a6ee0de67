package kallsyms

import (
	"fmt"
	"testing"

	"github.com/duet-ft/duet/ftlink/tenfold"
)

func TestTenfold(t *testing.T) {
	for shape, step := range map[string]uint64{"symbols": 16, "symbols of one address": 0} {
		tenfold.Check(t, shape, 10_000, func(n int) tenfold.Parse {
			list := make([]Symbol, n)
			for i := range list {
				list[i] = Symbol{Name: fmt.Sprint("sys_", i), Type: 't', Addr: text + uint64(i)*step}
			}
			b, _ := build(forms[len(forms)-1], list, tables)
			segments := segmentsOf(b)
			return func() (count int, err error) {
				table, err := Find(segments)
				if err != nil {
					return 0, err
				}
				for range table.All() {
					count++
				}
				return count, nil
			}
		})
	}
}

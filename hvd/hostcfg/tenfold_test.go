package hostcfg

import (
	"fmt"
	"testing"

	"github.com/duet-ft/duet/ftlink/tenfold"
)

func TestTenfold(t *testing.T) {
	// Lists have 8 entries at most. What can grow is a field that is given again and again, which earlier releases took.
	tenfold.Check(t, "duplicates", 200, func(n int) tenfold.Parse {
		b := fmt.Appendf(nil, `{%s"vlan": %d}`, tenfold.Lines(n, "\"vlan\": %d,\n"), n)
		return func() (int, error) {
			c, err := Parse(b)
			if err != nil {
				return 0, err
			}
			return c.VLAN, nil
		}
	})
}

package journal

import (
	"bytes"
	"testing"

	"github.com/duet-ft/duet/ftlink/tenfold"
	"github.com/duet-ft/duet/hvd/api"
)

func TestTenfold(t *testing.T) {
	// Of the larger file most events push an older one out.
	tenfold.Check(t, "events", Capacity/2, func(n int) tenfold.Parse {
		var b []byte
		for i := range n {
			b = append(b, encode(at(i, "db", "it goes on"))...)
		}
		return func() (count int, err error) {
			j := Memory()
			err = read(bytes.NewReader(b), func(e api.Event) {
				if j.insert(e) != nil {
					count++
				}
			})
			return count, err
		}
	})
}

package transfer

import (
	"bytes"
	"testing"

	"github.com/duet-ft/duet/ftlink/tenfold"
)

func TestTenfold(t *testing.T) {
	tenfold.Check(t, "pages", 200, func(n int) tenfold.Parse {
		pages := make([]int, n)
		for i := range pages {
			pages[i] = i
		}
		b := AppendDelta(nil, nil, pages, func(i int) []byte { return bytes.Repeat([]byte{byte(i)}, PageSize) }, new(Memo))
		return func() (count int, err error) {
			_, err = ApplyDelta(b, 0, n, new(Memo), func(int, []byte) { count++ })
			return count, err
		}
	})
}

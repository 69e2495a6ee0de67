package sumline

import (
	"bytes"
	"testing"

	"github.com/duet-ft/duet/ftlink/tenfold"
)

func TestTenfold(t *testing.T) {
	tenfold.Check(t, "records, behind a line that is too long", 1000, func(n int) tenfold.Parse {
		b := append(bytes.Repeat([]byte("x"), 100*n), '\n')
		for range n {
			b = Append(b, []byte("a record"))
		}
		return func() (count int, err error) {
			err = Read(bytes.NewReader(b), 4096, func([]byte, int64) bool { count++; return true })
			return count, err
		}
	})
}

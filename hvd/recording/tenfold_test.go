package recording

import (
	"bytes"
	"errors"
	"testing"

	"github.com/duet-ft/duet/ftlink/tenfold"
	"github.com/duet-ft/duet/hvd/event"
)

func TestTenfold(t *testing.T) {
	tenfold.Check(t, "blocks of memory and of log", 100, func(n int) tenfold.Parse {
		var b bytes.Buffer
		w, err := NewWriter(&b, sample)
		if err != nil {
			t.Fatal(err)
		}
		for range n {
			err = errors.Join(err, w.Pages([]int{0}, func(int) []byte { return content(1) }))
		}
		err = errors.Join(err, w.State(event.Base{}, []byte("{}")))
		for range n {
			err = errors.Join(err, w.Log([]byte{1}), w.Flush())
		}
		if err := errors.Join(err, w.End(End{})); err != nil {
			t.Fatal(err)
		}
		return func() (int, error) {
			x, err := readAll(b.Bytes())
			return len(x.log), err
		}
	})
}

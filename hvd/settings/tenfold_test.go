package settings

import (
	"bytes"
	"strings"
	"testing"

	"github.com/duet-ft/duet/ftlink/tenfold"
)

func TestTenfold(t *testing.T) {
	tenfold.Check(t, "fields", 300, func(n int) tenfold.Parse {
		b := []byte("{" + tenfold.Lines(n-1, "\"field%d\": true,\n") + `"last": null}`)
		return func() (int, error) {
			var m map[string]any
			err := Decode(b, &m)
			return len(m), err
		}
	})
	tenfold.Check(t, "sizes", 300, func(n int) tenfold.Parse {
		b := []byte(`{"disks": [` + strings.Repeat(`{"size_bytes": "1G"},`, n-1) + "{}]}")
		return func() (int, error) {
			var m machine
			err := Decode(b, &m)
			return len(m.Disks), err
		}
	})
	tenfold.Check(t, "objects in objects", 300, func(n int) tenfold.Parse {
		b := []byte(strings.Repeat(`{"inner":`, n) + "1" + strings.Repeat("}", n))
		return func() (int, error) {
			text, err := Clean(b)
			return bytes.Count(text, []byte("{")), err
		}
	})
}

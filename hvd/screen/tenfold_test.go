package screen

import (
	"bytes"
	"encoding/binary"
	"testing"

	"github.com/duet-ft/duet/ftlink/tenfold"
)

func TestTenfold(t *testing.T) {
	tenfold.Check(t, "keys, behind a long list of encodings and a long clipboard", 500, func(n int) tenfold.Parse {
		b := binary.BigEndian.AppendUint16([]byte{setEncodings, 0}, uint16(n))
		b = append(b, make([]byte, 4*n)...)
		b = binary.BigEndian.AppendUint32(append(b, clientCutText, 0, 0, 0), uint32(100*n))
		b = append(b, make([]byte, 100*n)...)
		b = append(b, bytes.Repeat([]byte{keyEvent, 1, 0, 0, 0, 0, 0, 'a'}, n)...)
		return func() (count int, err error) {
			for r := bytes.NewReader(b); r.Len() > 0 && err == nil; {
				var m any
				m, err = readMessage(r)
				if _, ok := m.(key); ok {
					count++
				}
			}
			return count, err
		}
	})
}

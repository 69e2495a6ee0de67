package event

import (
	"errors"
	"testing"

	"github.com/duet-ft/duet/ftlink/tenfold"
)

func TestTenfold(t *testing.T) {
	tenfold.Check(t, "entries", 3000, func(n int) tenfold.Parse {
		var log []byte
		var enc Encoder
		for i := range uint64(n) {
			log = enc.Append(log, Entry{Pos: i, Kind: Kind(1 + i%uint64(KindLimit-1)), Now: i, Traps: i, Data: []byte("data")})
		}
		return func() (count int, err error) {
			d := NewDecoder(Base{})
			for b := log; len(b) > 0; count++ {
				_, size, err := d.Next(b)
				if err != nil {
					return count, err
				}
				b = b[size:]
			}
			return count, nil
		}
	})
	tenfold.Check(t, "bytes of an entry that arrive one by one", 1500, func(n int) tenfold.Parse {
		log := new(Encoder).Append(nil, Entry{Kind: Frame, Data: make([]byte, n)})
		return func() (int, error) {
			d := NewDecoder(Base{})
			for end := 1; ; end++ {
				if e, _, err := d.Next(log[:end]); !errors.Is(err, ErrPartial) {
					return len(e.Data), err
				}
			}
		}
	})
}

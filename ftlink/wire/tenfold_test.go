package wire

import (
	"bytes"
	"testing"

	"github.com/duet-ft/duet/ftlink/tenfold"
)

func TestTenfold(t *testing.T) {
	tenfold.Check(t, "frames of log", 200, func(n int) tenfold.Parse {
		var stream []byte
		for i := range n {
			stream = AppendLog(stream, uint64(i)*300, make([]byte, 300))
		}
		return func() (int, error) {
			_, frames, _ := readAll(t, stream, 0)
			return frames, nil
		}
	})
	tenfold.Check(t, "bytes of log in one frame", MaxLog/50, func(n int) tenfold.Parse {
		// Both sizes must be packed alike, or they are different work.
		text := bytes.Repeat([]byte(tenfold.Lines(100, "%d ")), n/100)[:n]
		f, buf := Frame{Type: TypeLog, Flags: FlagZstd, Payload: AppendLog(nil, 0, text)[HeaderSize:]}, make([]byte, n)
		return func() (int, error) {
			_, log, err := ParseLog(f, buf)
			return len(log), err
		}
	})
	tenfold.Check(t, "pages", MaxPages/10, func(n int) tenfold.Parse {
		numbers := make([]int, n)
		for i := range numbers {
			numbers[i] = 3 * i
		}
		b, err := AppendPages(nil, numbers, func(i int) []byte { return bytes.Repeat([]byte{byte(i), 1}, PageSize/2) })
		if err != nil {
			t.Fatal(err)
		}
		return func() (count int, err error) {
			err = DecodePages(b, func(int, []byte) error { count++; return nil })
			return count, err
		}
	})
}

func TestTenfoldJSON(t *testing.T) {
	tenfold.Check(t, "exits of a divergence", 50, func(n int) tenfold.Parse {
		exits := tenfold.Lines(n, `,{"position":%d,"reason":2,"addr":128}`)[1:]
		f := Frame{Type: TypeControl, Payload: []byte(`{"divergence":{"kind":"exit","exits":[` + exits + `]}}`)}
		return func() (int, error) {
			c, err := ParseControl(f)
			if err != nil {
				return 0, err
			}
			return len(c.Divergence.Exits), nil
		}
	})
}

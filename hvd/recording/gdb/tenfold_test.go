package gdb

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/duet-ft/duet/ftlink/tenfold"
)

func TestTenfold(t *testing.T) {
	tenfold.Check(t, "breakpoints", maxBreaks/10, func(n int) tenfold.Parse {
		var b []byte
		for i := range n {
			b = append(b, packet(fmt.Sprintf("Z0,%x,1", 0x1000+i))...)
		}
		return func() (int, error) { return bytes.Count(New(&toy{}).Feed(b), []byte("$OK#")), nil }
	})
	tenfold.Check(t, "letters of one packet that arrive one by one", 700, func(n int) tenfold.Parse {
		b := []byte(packet("qRcmd," + strings.Repeat("7a", n)))
		return func() (count int, err error) {
			s := New(&toy{})
			for i := range b {
				answer, _, _ := bytes.Cut(s.Feed(b[i:i+1]), []byte("#"))
				count += bytes.Count(answer, []byte("7a"))
			}
			return count, nil
		}
	})
}

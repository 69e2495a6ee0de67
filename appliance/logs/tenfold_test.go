package main

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/ftlink/tenfold"
)

func TestTenfold(t *testing.T) {
	tenfold.Check(t, "words of a program's line", 500, func(n int) tenfold.Parse {
		b := []byte("1 hvd 2026/01/02 03:04:05 " + strings.Repeat("word ", n))
		return func() (int, error) {
			l, _ := parseLine(b)
			return strings.Count(l.Text, "word"), nil
		}
	})
	tenfold.Check(t, "escapes of the kernel's line", 200, func(n int) tenfold.Parse {
		b := []byte("6,1,2,-;" + strings.Repeat(`\x09`, n))
		return func() (int, error) {
			k, _ := parseKernel(b)
			return len(k.text), nil
		}
	})
	tenfold.Check(t, "pieces of one panic", 60, func(n int) tenfold.Parse {
		var pieces []piece
		for i := range n {
			pieces = append(pieces, piece{at: time.Unix(1000, 0), text: fmt.Sprintf("Panic#1 Part%d\n%0100d\n", i+1, i)})
		}
		return func() (int, error) { return strings.Count(assemble(pieces)[0].Text, "\n"), nil }
	})
}

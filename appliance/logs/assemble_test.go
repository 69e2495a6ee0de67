package main

import (
	"strings"
	"testing"
	"time"
)

// FuzzAssemble makes panics of what a firmware may have kept: no more than there are pieces, and none too large.
func FuzzAssemble(f *testing.F) {
	f.Add("Panic#1 Part2\nfirst\x00Panic#1 Part1\nKernel panic - not syncing: x\x00Oops#99999999999999999999 Part1\n", uint8(30))
	f.Fuzz(func(t *testing.T, texts string, seconds uint8) {
		var pieces []piece
		for i, text := range strings.Split(texts, "\x00") {
			pieces = append(pieces, piece{at: time.Unix(int64(i)*int64(seconds), 0), text: text})
		}
		list := assemble(pieces)
		for _, p := range list {
			if len(p.Text) > maxPanic || len(list) > len(pieces) || strings.Contains(cause(p.Text), "\n") {
				t.Fatalf("%d panics, one of %d bytes with the cause %q", len(list), len(p.Text), cause(p.Text))
			}
		}
	})
}

package mux

import (
	"bytes"
	"testing"
)

// FuzzConnect: no byte behind the line is taken from the stream, and no more than a line may have.
func FuzzConnect(f *testing.F) {
	f.Add([]byte("CONNECT 1024\nhello"))
	f.Add([]byte("CONNECT 4294967296\n"))
	f.Fuzz(func(t *testing.T, b []byte) {
		r := bytes.NewReader(b)
		_, err := readConnect(r)
		if taken := len(b) - r.Len(); taken > maxRequest || err == nil && taken != bytes.IndexByte(b, '\n')+1 {
			t.Fatalf("%d bytes are taken; %v", taken, err)
		}
	})
}

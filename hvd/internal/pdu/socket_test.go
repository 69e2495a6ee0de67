package pdu

import (
	"bytes"
	"io"
	"math/rand/v2"
	"net"
	"testing"
)

// pipeTCP is a connection of the kernel's.
func pipeTCP(t *testing.T) (ours, theirs net.Conn) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	mustDo(t, "listen", err)
	defer ln.Close()
	ours, err = net.Dial("tcp", ln.Addr().String())
	mustDo(t, "dial", err)
	theirs, err = ln.Accept()
	mustDo(t, "accept", err)
	t.Cleanup(func() { ours.Close(); theirs.Close() })
	return ours, theirs
}

// TestSocketOrder: PDUs of all sizes arrive whole and in order, whatever room there is for them.
func TestSocketOrder(t *testing.T) {
	ours, theirs := pipeTCP(t)
	const pdus = 300
	sizes := func() func() int {
		r := rand.New(rand.NewPCG(1, 2))
		return func() int { return r.IntN(1 << r.IntN(19)) }
	}
	f := Framing{HeaderDigest: true, DataDigest: true, MaxData: 1 << 19}
	sent := make(chan error, 1)
	go func() {
		size, w := sizes(), NewSender(ours)
		for i := range pdus {
			p := make([]byte, size())
			fillRandom(p, uint64(i))
			if err := f.Write(w, &Header{0: OpNopOut, 20: byte(i)}, p); err != nil {
				sent <- err
				return
			}
			clear(p) // it is the caller's again
			if i%3 == 0 {
				_ = w.Try() // an error stays
			}
		}
		sent <- w.Flush()
	}()
	size, r := sizes(), NewReceiver(theirs)
	for i := range pdus {
		var h Header
		mustDo(t, "header", f.ReadHeader(r, &h))
		want, got := make([]byte, size()), make([]byte, h.DataLen())
		fillRandom(want, uint64(i))
		mustDo(t, "data", f.ReadData(r, &h, got))
		if h[20] != byte(i) || !bytes.Equal(got, want) {
			t.Fatalf("PDU %d: %d bytes of %d; right: %v", i, len(got), len(want), bytes.Equal(got, want))
		}
	}
	mustDo(t, "send", <-sent)
}

// TestSocketTry: try doesn't wait for a target that reads nothing, and loses no bytes.
func TestSocketTry(t *testing.T) {
	ours, theirs := pipeTCP(t)
	w := NewSender(ours)
	p := make([]byte, copyLimit)
	all := 0
	for w.Waiting() == 0 {
		fillRandom(p, uint64(all))
		mustDo(t, "put", w.put(nil, p, nil))
		mustDo(t, "try", w.Try())
		all++
	}
	got := make(chan []byte)
	go func() {
		b, _ := io.ReadAll(theirs)
		got <- b
	}()
	mustDo(t, "flush", w.Flush())
	ours.Close()
	b := <-got
	for i := range all {
		fillRandom(p, uint64(i))
		if len(b) != all*len(p) || !bytes.Equal(b[i*len(p):][:len(p)], p) {
			t.Fatalf("piece %d of %d is wrong; %d bytes came", i, all, len(b))
		}
	}
}

func mustDo(t *testing.T, what string, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("%s: %v", what, err)
	}
}

func fillRandom(p []byte, seed uint64) {
	_, _ = rand.NewChaCha8([32]byte{byte(seed), byte(seed >> 8)}).Read(p)
}

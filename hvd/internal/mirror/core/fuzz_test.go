package core

import (
	"bytes"
	"encoding/hex"
	"slices"
	"testing"
)

var sample = Header{
	Volume: ID{1}, Disk: ID{2}, Partner: ID{3}, Voter: ID{4}, Term: 5, Size: 6 << 20, Formatted: 7,
	BlockSize: 512, State: Sole, Forced: true,
}

// TestGoldenFormats pins what users' disks hold, and what hosts of two releases send each other.
func TestGoldenFormats(t *testing.T) {
	const (
		header = "445545544d495252" + "01000000" +
			"01000000000000000000000000000000" + "02000000000000000000000000000000" +
			"03000000000000000000000000000000" + "04000000000000000000000000000000" +
			"0500000000000000" + "0000600000000000" + "0700000000000000" + "00020000" + "020001" + "cd462489"
		sum     = "be70fdb0190bf22a98eba0195c4586e2"
		message = "01020304060708090a0b0c0d" + "0801" + "02000000" + "0300000000000000" + "0400000000000000"
	)
	if got := hex.EncodeToString(bytes.TrimRight(sample.Block(), "\x00")); got != header {
		t.Errorf("header: got %s", got)
	}
	if got := hex.EncodeToString(tiny.Sums(ID{}, []byte{0})); got != sum {
		t.Errorf("sum: got %s", got)
	}
	var all []byte
	for _, k := range []Kind{Read, Write, Zero, Flush, Sum, ping, ack, state, invite, pair, leave, dismiss} {
		all = append(all, byte(k))
	}
	if got := hex.EncodeToString(Message{Kind: ack, Failed: true, Tag: 2, Off: 3, Len: 4}.AppendHead(all)); got != message {
		t.Errorf("kinds and a message: got %s", got)
	}
}

func TestDamagedHeaderCopy(t *testing.T) {
	older := sample
	older.Term--
	start := slices.Concat(sample.Block(), older.Block())
	if got, err := ParseHeader(start); got != (Stored{sample, 0}) || err != nil {
		t.Errorf("got %+v, %v", got, err)
	}
	start[40] ^= 1
	if got, err := ParseHeader(start); got != (Stored{older, 1}) || err != nil {
		t.Errorf("with the first copy damaged: got %+v, %v", got, err)
	}
	start[HeaderBlock+40] ^= 1
	if _, err := ParseHeader(start); err != ErrNoHeader {
		t.Errorf("with both damaged: got %v", err)
	}
}

func FuzzHeader(f *testing.F) {
	f.Add(sample.Block()[:128])
	f.Fuzz(func(t *testing.T, b []byte) {
		if h, err := ParseHeader(b); err == nil {
			if again, err := ParseHeader(h.Block()); again.Header != h.Header || err != nil {
				t.Errorf("%+v becomes %+v, %v", h, again, err)
			}
		}
	})
}

// FuzzMessage also gives the message to a leader and a follower, which must not panic.
func FuzzMessage(f *testing.F) {
	f.Add(append(Message{Kind: state, Header: &sample}.AppendHead(nil), 0xff))
	f.Add(append(Message{Kind: Write, Tag: 1, Len: 1}.AppendHead(nil), 7))
	f.Add(Message{Kind: ack, Tag: 1}.AppendHead(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := ParseMessage(b)
		if err != nil {
			return
		}
		if again := append(m.AppendHead(nil), m.Data...); len(again) != len(b) {
			t.Errorf("%x becomes %x", b, again)
		}
		s := newSimulation(1, func(string, ...any) {}, map[string]int{})
		s.heal().request(Swap, 0, 1)
		for _, h := range s.hosts {
			h.node.Receive(m)
			for len(h.jobs) > 0 {
				h.work(false)
			}
		}
	})
}

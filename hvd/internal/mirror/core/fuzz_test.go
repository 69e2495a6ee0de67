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

var sampleRecord = Record{Gen: 1, Shared: 2, Seen: Position{ID{3}, 4, 5}, At: 6}

// TestGoldenFormats pins what users' disks hold, and what hosts of two releases send each other.
func TestGoldenFormats(t *testing.T) {
	const (
		header = "445545544d495252" + "01000000" +
			"01000000000000000000000000000000" + "02000000000000000000000000000000" +
			"03000000000000000000000000000000" + "04000000000000000000000000000000" +
			"0500000000000000" + "0000600000000000" + "0700000000000000" + "00020000" + "020001" + "cd462489" +
			"0800000000000000" + "000100" + "434b4d15" // release 0.3.0 has zeros here
		record = "4455455447454e53" + "0100000000000000" + "0200000000000000" +
			"03000000000000000000000000000000" + "0400000000000000" + "0500000000000000" + "0600000000000000"
		sum     = "be70fdb0190bf22a98eba0195c4586e2"
		message = "01020304060708090a0b0c0d0e0f" + "0801" + "02000000" + "0300000000000000" + "0400000000000000"
	)
	stored := sample
	stored.Trailer = Trailer{Lead: 8, Conflict: true}
	if got := hex.EncodeToString(bytes.TrimRight(sampleRecord.blocks()[HeaderBlock:], "\x00")); got != record+"9ef6ff5b" {
		t.Errorf("record: got %s", got)
	}
	if got := hex.EncodeToString(encode(nil, proof{sampleRecord, true, false})); got != record[2*len(recordMagic):]+"0100" {
		t.Errorf("proof: got %s", got)
	}
	if got := hex.EncodeToString(bytes.TrimRight(stored.Block(), "\x00")); got != header {
		t.Errorf("header: got %s", got)
	}
	if got := hex.EncodeToString(tiny.Sums(ID{}, []byte{0})); got != sum {
		t.Errorf("sum: got %s", got)
	}
	var all []byte
	for _, k := range []Kind{Read, Write, Zero, Flush, Sum, ping, ack, state, invite, pair, leave, dismiss, tick, DurableWrite} {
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
	if got, err := ParseHeader(start); got != (Stored{Header: sample}) || err != nil {
		t.Errorf("got %+v, %v", got, err)
	}
	start[40] ^= 1
	if got, err := ParseHeader(start); got != (Stored{Header: older, Copy: 1}) || err != nil {
		t.Errorf("with the first copy damaged: got %+v, %v", got, err)
	}
	start[HeaderBlock+40] ^= 1
	if _, err := ParseHeader(start); err != ErrNoHeader {
		t.Errorf("with both damaged: got %v", err)
	}
}

func TestDamagedTrailerAndRecord(t *testing.T) {
	h := sample
	h.Stale = true
	start := slices.Concat(h.Block(), h.Block(), sampleRecord.blocks())
	trailer := len(magic) + headerSize + 4
	want := func(what string, want Stored) {
		t.Helper()
		if got, err := ParseHeader(start); got != want || err != nil {
			t.Errorf("%s: got %+v, %v", what, got, err)
		}
	}
	start[trailer+8] ^= 1
	start[RecordOffset+10] ^= 1
	want("the first copies are damaged", Stored{h, sampleRecord, 1})
	clear(start[trailer:HeaderBlock])
	undated := sampleRecord
	undated.At, undated.Seen.Shared = 0, 0
	want("release 0.3.0 has written the header", Stored{sample, undated, 0})
	start[RecordOffset+HeaderBlock+10] ^= 1
	want("both records are damaged", Stored{Header: sample})
}

func FuzzRecord(f *testing.F) {
	f.Add(sampleRecord.blocks()[:128])
	f.Fuzz(func(t *testing.T, b []byte) {
		if r := parseRecord(b); parseRecord(r.blocks()) != r {
			t.Errorf("%+v changes", r)
		}
	})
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
	f.Add(append(Message{Kind: DurableWrite, Tag: 1, Len: 1}.AppendHead(nil), 7))
	f.Add(Message{Kind: ack, Tag: 1}.AppendHead(nil))
	f.Add(Message{Kind: tick, Tag: 1, Off: 2, Len: 3}.AppendHead(nil))
	f.Add(encode(Message{Kind: state, Tag: 58, Header: &sample}.AppendHead(nil), proof{sampleRecord, true, true}))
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

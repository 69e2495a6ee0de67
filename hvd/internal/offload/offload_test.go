package offload_test

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"

	"github.com/duet-ft/duet/hvd/internal/offload"
	"github.com/duet-ft/duet/hvd/internal/offload/offloadtest"
)

var be = binary.BigEndian

func tcp(address string, size int) (offload.Header, []byte) {
	payload, ip := make([]byte, size), netip.MustParseAddr(address)
	_, _ = rand.NewChaCha8([32]byte{byte(size)}).Read(payload)
	return offloadtest.TCP(offloadtest.Station{IP: ip}, offloadtest.Station{IP: ip.Next()}, payload)
}

func TestSplitMakesWhatAReceiverAccepts(t *testing.T) {
	for address, addresses := range map[string][2]int{"192.0.2.1": {26, 34}, "2001:db8::1": {22, 54}} {
		for _, size := range []int{0, 1, offloadtest.Segment, offloadtest.Segment + 1, 2 * offloadtest.Segment, 65001} {
			h, frame := tcp(address, size)
			was, start := slices.Clone(frame), int(h.Start)
			segments := offload.Split(h, frame)
			var stream []byte
			for i, s := range segments {
				packet, flags := s[start:], byte(0x10)
				if i == 0 {
					flags |= 0x80
				}
				if i == len(segments)-1 {
					flags |= 0x09
				}
				pseudo := be.AppendUint16(append(slices.Clone(s[addresses[0]:addresses[1]]), 0, 6), uint16(len(packet)))
				ipRight := int(be.Uint16(s[18:])) == len(packet)
				if s[12] == 0x08 {
					ipRight = offloadtest.Sum(s[14:start]) == 0xffff && int(be.Uint16(s[16:])) == len(s)-14 && int(be.Uint16(s[18:])) == 1+i
				}
				if !ipRight || offloadtest.Sum(append(pseudo, packet...)) != 0xffff || packet[13] != flags ||
					be.Uint32(packet[4:]) != 0xffffff00+uint32(len(stream)) || len(packet) > 20+offloadtest.Segment {
					t.Fatalf("%s, %d bytes: segment %d begins with %x", address, size, i, s[:start+20])
				}
				stream = append(stream, packet[20:]...)
			}
			if len(segments) == 0 || !bytes.Equal(stream, was[start+20:]) || !bytes.Equal(frame, was) {
				t.Errorf("%s: %d bytes became %d in %d segments", address, size, len(stream), len(segments))
			}
		}
	}
}

func TestCheckRefusesLies(t *testing.T) {
	for name, lie := range map[string]func(h *offload.Header, f []byte){
		"a checksum in the source MAC": func(h *offload.Header, _ []byte) { *h = offload.Header{Flags: h.Flags, Offset: 6} },
		"a checksum in the source IP":  func(h *offload.Header, _ []byte) { *h = offload.Header{Flags: h.Flags, Start: 26} },
		"a checksum behind the end": func(h *offload.Header, f []byte) {
			*h = offload.Header{Flags: h.Flags, Start: 34, Offset: uint16(len(f) - 35)}
		},
		"segments without a checksum":      func(h *offload.Header, _ []byte) { h.Flags = offload.ChecksumValid },
		"segments from another start":      func(h *offload.Header, _ []byte) { h.Start += 20 },
		"segments of no size":              func(h *offload.Header, _ []byte) { h.Segment = 0 },
		"segments above the MTU":           func(h *offload.Header, _ []byte) { h.Segment = 1461 },
		"the other IP version":             func(h *offload.Header, _ []byte) { h.Kind = offload.TCPv6 },
		"a kind that isn't offered":        func(h *offload.Header, _ []byte) { h.Kind = 3 },
		"UDP as TCP":                       func(_ *offload.Header, f []byte) { f[23] = 17 },
		"a fragment":                       func(_ *offload.Header, f []byte) { f[20] = 0x20 },
		"bytes behind the packet":          func(_ *offload.Header, f []byte) { f[17]-- },
		"a TCP header that is too short":   func(_ *offload.Header, f []byte) { f[46] = 0x40 },
		"an IP header that is too short":   func(_ *offload.Header, f []byte) { f[14] = 0x44 },
		"segments of something without IP": func(_ *offload.Header, f []byte) { f[13] = 6 },
	} {
		h, frame := tcp("192.0.2.1", 9000)
		if got, err := offload.Check(h, frame, 1500); got != h || err != nil {
			t.Fatalf("a true header became %+v, %v", got, err)
		}
		lie(&h, frame)
		if _, err := offload.Check(h, frame, 1500); err == nil {
			t.Errorf("%s passes", name)
		}
	}
}

// A tunnel's inner checksum, or UDP's, is true, and is written before the filter looks.
func TestCheckFinishesAllButTCP(t *testing.T) {
	h, frame := tcp("192.0.2.1", 101)
	frame[23], h.Offset = 17, 6
	be.PutUint16(frame[40:], 0)
	if got, err := offload.Check(h, frame, 1500); got != (offload.Header{}) || err != nil || offloadtest.Sum(frame[34:]) != 0xffff {
		t.Errorf("%+v, %v, sum %#x", got, err, offloadtest.Sum(frame[34:]))
	}
}

// FuzzCheck: what passes leaves the kernel nothing to write but TCP's checksum, and can be split.
func FuzzCheck(f *testing.F) {
	for _, address := range []string{"192.0.2.1", "2001:db8::1"} {
		h, frame := tcp(address, 1500)
		f.Add(h.Word(), frame)
		f.Add(h.Moved(4).Word(), slices.Insert(frame, 12, 0x81, 0, 0, 7))
	}
	f.Fuzz(func(t *testing.T, word uint64, frame []byte) {
		var b [offload.Size]byte
		offload.OfWord(word).Put(b[:], frame)
		h := offload.Parse(b[:])
		if offload.OfWord(h.Word()) != h {
			t.Fatalf("%+v changes in the log", h)
		}
		offload.Split(h, frame)
		frame = slices.Clone(frame)
		was := slices.Clone(frame[:min(len(frame), 14)])
		h, err := offload.Check(h, frame, 1500)
		if err != nil {
			return
		}
		segments := offload.Split(h, frame)
		if !bytes.HasPrefix(frame, was) || len(segments) == 0 || h != (offload.Header{}) && (h.Start < 34 || h.Offset != 16) {
			t.Fatalf("%+v passes, as %d frames", h, len(segments))
		}
		for _, s := range segments {
			if h.Large() && len(s) > int(h.Start)+1500 {
				t.Fatalf("a segment of %d bytes", len(s))
			}
		}
	})
}

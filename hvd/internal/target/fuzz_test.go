package target

import (
	"bytes"
	"hash/crc32"
	"io"
	"reflect"
	"slices"
	"testing"

	"github.com/duet-ft/duet/hvd/internal/pdu"
)

// script is a connection that says its bytes, lets the commands end, and closes.
type script struct {
	io.Reader
	said   bytes.Buffer
	target *Target
}

func (s *script) Read(p []byte) (int, error) {
	n, err := s.Reader.Read(p)
	if t := s.target; err != nil {
		t.mu.Lock()
		defer t.mu.Unlock()
		for len(t.set.active) > 0 {
			t.changed.Wait()
		}
	}
	return n, err
}

func (s *script) Write(p []byte) (int, error) { return s.said.Write(p) }
func (s *script) Close() error                { return nil }

// play serves a stream. The store checks each call; afterwards nothing may be left of the session,
// and the store must hold the registrations that are in memory.
func play(t *testing.T, stream []byte) {
	m := newStore(t, 64<<10, 512)
	target, err := New(configOf(m))
	must(t, err)
	target.Serve(&script{Reader: bytes.NewReader(stream), target: target})
	target.mu.Lock()
	for len(target.sessions) > 0 {
		target.changed.Wait()
	}
	if target.memory != 0 || target.set.running != 0 || len(target.set.waiting) != 0 {
		t.Errorf("%d bytes and tasks are left: %+v", target.memory, target.set)
	}
	target.mu.Unlock()
	next, err := New(configOf(m))
	must(t, err)
	if !reflect.DeepEqual(next.registry.saved, target.registry.latest) {
		t.Errorf("%+v is stored, %+v is in memory", next.registry.saved, target.registry.latest)
	}
}

func FuzzConnection(f *testing.F) {
	c := &client{}
	f.Add(slices.Concat(
		loginRequest("a", pdu.KeyValue{"MaxBurstLength", "512"}, pdu.KeyValue{"HeaderDigest", "None"}),
		c.encode(solicited(0, 1024)), dataOut(1, 0, 0, make([]byte, 512)), c.encode(barrier),
		dataOut(1, 0, 512, make([]byte, 512)), c.encode(read(0, 1024)),
		c.encode(reserveOut(actionRegister, 0, 1)), c.encode(solicited(1, 512)),
		c.function(functionAbortTask, c.tag), c.function(functionResetUnit, pdu.NoTag),
		encode(c.number(pdu.Header{pdu.OpNopOut}), []byte("ping")),
		encode(c.number(pdu.Header{pdu.OpLogoutRequest}), nil),
	))
	f.Add(slices.Concat(encode(pdu.Header{pdu.OpLoginRequest, pdu.FlagContinue}, []byte("A=")), loginRequest("a")))
	f.Fuzz(play)
}

// FuzzCommand sends one CDB with its data to a unit that has a reservation.
func FuzzCommand(f *testing.F) {
	for _, op := range operations {
		f.Add([]byte(op.usage[:2]), make([]byte, 24), uint16(0))
	}
	for _, cmd := range []command{
		write(127, make([]byte, 512)), read(127, 512), readKeys, reserveOut(actionPreempt, 1, 1),
		{cdb: cdb16(0x89, 0, 0, 1), out: make([]byte, 1024)},
		{cdb: cdb16(0x93, 0, 100, 0), out: bytes.Repeat([]byte{1}, 512)},
		{cdb: []byte{0x42, 8: 24}, out: []byte{1: 22, 3: 16, 19: 1, 23: 0}},
	} {
		f.Add(cmd.cdb, cmd.out, uint16(cmd.length))
	}
	f.Fuzz(func(t *testing.T, cdb, out []byte, length uint16) {
		c, stream := &client{}, loginRequest("a")
		for _, cmd := range []command{
			reserveOut(actionRegister, 0, 1), reserveOut(actionReserve, 1, 0),
			{cdb: cdb, out: out, length: int(length), read: len(out) == 0},
		} {
			cmd.ordered = true
			stream = append(stream, c.encode(cmd)...)
		}
		play(t, stream)
	})
}

// FuzzRecord mends the checksum, which the fuzzer wouldn't get past.
func FuzzRecord(f *testing.F) {
	f.Add(encodeRecord(&state{}, 1))
	f.Add(encodeRecord(&state{3, map[string]uint64{"a": 1, "b": 2}, 5, "b"}, 2))
	f.Fuzz(func(t *testing.T, b []byte) {
		decodeRecord(b)
		if b = bytes.Clone(b); len(b) >= 16 {
			be.PutUint32(b[12:], uint32(len(b)))
			be.PutUint32(b[8:], crc32.Checksum(b[12:], castagnoli))
		}
		s, sequence := decodeRecord(b)
		if s == nil {
			return
		}
		if again, n := decodeRecord(encodeRecord(s, sequence)); n != sequence || !reflect.DeepEqual(s, again) {
			t.Errorf("%+v became %+v", s, again)
		}
	})
}

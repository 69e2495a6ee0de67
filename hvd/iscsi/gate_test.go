package iscsi

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"net"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/internal/pdu"
	"github.com/duet-ft/duet/image/target"
)

// beside is the Entrance of a Gate in this process.
type beside struct {
	*Gate
	refusals chan error
}

func (b beside) Enter(ctx context.Context, l Login) (*Passage, error) {
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	var ends [2]net.Conn
	for i, fd := range fds {
		f := os.NewFile(uintptr(fd), "end")
		defer f.Close()
		if ends[i], err = net.FileConn(f); err != nil {
			return nil, err
		}
	}
	terms, n, err := b.Gate.Enter(ctx, l, ends[0])
	if err != nil {
		ends[1].Close()
		return nil, err
	}
	return &Passage{ends[1].(*net.UnixConn), terms, func() (Path, error) { return b.Path(n) }, func() { b.Cut(n) }}, nil
}

// Blocks of the tests' grant.
const ownFirst, ownCount, publicBlock = 2048, 4096, 1

func testGrant(own Port, rivals ...Port) Grant {
	return Grant{
		BlockSize: 512, Own: []Blocks{{ownFirst, ownCount}}, Public: []Blocks{{publicBlock, 1}}, Ports: []Port{own},
		Rivals: func([]Registration) []Port { return slices.Clone(rivals) },
		Ousts:  func(p Port) bool { return slices.Contains(rivals, p) },
	}
}

var firstISID = [6]byte{0x80}

// gated returns what a session behind a gate is configured with. It has neither the password nor a network.
func gated(t *testing.T, cfg Config, rivals ...Port) (Config, beside) {
	t.Helper()
	b := beside{refusals: make(chan error, 64)}
	var err error
	if b.Gate, err = NewGate(cfg, testGrant(Port{Initiator: cfg.Initiator, ISID: firstISID}, rivals...), func(err error) { b.refusals <- err }); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.Close)
	cfg.User, cfg.Secret, cfg.Entrance = "", "", b
	cfg.Dial = func(context.Context, string, string) (net.Conn, error) { return nil, errors.New("it has no network") }
	return cfg, b
}

// refuses fails the test unless the gate refuses what do sends.
func (b beside) refuses(t *testing.T, what string, do func(context.Context) error) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	done := make(chan error, 1)
	go func() { done <- do(ctx) }()
	select {
	case <-b.refusals:
		cancel()
		if <-done == nil {
			t.Errorf("%s is refused, and has worked", what)
		}
	case err := <-done:
		t.Errorf("%s isn't refused: %v", what, err)
	}
}

// TestGate reads and writes through a gate in each way that a target may ask for, and then tries the blocks around the granted ones.
func TestGate(t *testing.T) {
	for name, shape := range map[string]func(*fakeTarget){
		"immediate data": func(*fakeTarget) {},
		"R2T":            func(f *fakeTarget) { f.immediate, f.maxRecv = 0, 8<<10 },
		"digests, CHAP":  func(f *fakeTarget) { f.digests, f.user, f.secret = true, "duet", "twelve letters" },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newFake(t)
			shape(f)
			outside := f.config()
			outside.User, outside.Secret = f.user, f.secret
			cfg, b := gated(t, outside)
			s := dialTest(t, cfg)
			want, got := make([]byte, ownCount*512), make([]byte, ownCount*512)
			fillRandom(want, 1)
			err := errors.Join(s.Write(t.Context(), ownFirst, want), s.Sync(t.Context()), s.Read(t.Context(), ownFirst, got))
			if err != nil || !bytes.Equal(got, want) || s.Read(t.Context(), publicBlock, got[:512]) != nil || len(b.refusals) > 0 {
				t.Fatalf("its own blocks: %v", err)
			}
			s.Close()
			two := want[:1024]
			for what, do := range map[string]func(context.Context, *Session) error{
				"a write before them":     func(ctx context.Context, s *Session) error { return s.Write(ctx, ownFirst-1, two) },
				"a write behind them":     func(ctx context.Context, s *Session) error { return s.Write(ctx, ownFirst+ownCount-1, two) },
				"a write to a public one": func(ctx context.Context, s *Session) error { return s.Write(ctx, publicBlock, two[:512]) },
				"a read":                  func(ctx context.Context, s *Session) error { return s.Read(ctx, 0, got[:512]) },
			} {
				cfg, b := gated(t, outside)
				s := dialTest(t, cfg)
				b.refuses(t, what, func(ctx context.Context) error { return do(ctx, s) })
				s.Close()
			}
			f.mu.Lock()
			defer f.mu.Unlock()
			if around := slices.Concat(f.disk[:ownFirst*512], f.disk[(ownFirst+ownCount)*512:]); slices.Max(around) != 0 {
				t.Error("other blocks were written")
			}
		})
	}
}

// TestGateFences has real targets with and without names in their lists. The session shuts out its rival, and nobody else.
func TestGateFences(t *testing.T) {
	for name, start := range map[string]func(context.Context, target.Config) (*target.Target, error){"istgt": target.Start, "tgt": target.StartTgt} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, tg, block := t.Context(), startBy(t, start, target.Config{}), make([]byte, 512)
			rival, other := dialTest(t, testConfig(tg, "rival")), dialTest(t, testConfig(tg, "other"))
			cfg, b := gated(t, testConfig(tg, "own"), rival.Port())
			s := dialTest(t, cfg)
			if err := errors.Join(rival.Join(ctx), other.Join(ctx), s.Join(ctx), s.Fence(ctx, rival.Port())); err != nil || len(b.refusals) > 0 {
				t.Fatalf("%v; %d refusals", err, len(b.refusals))
			}
			if err := rival.Write(ctx, 0, block); !errors.Is(err, ErrReservationConflict) {
				t.Errorf("the rival writes: %v", err)
			}
			if err := s.Oust(ctx, other.Port()); !errors.Is(err, ErrNotGranted) {
				t.Errorf("it ends another session: %v", err)
			}
			b.refuses(t, "a fence of another port", func(ctx context.Context) error { return s.Fence(ctx, other.Port()) })
			if err := errors.Join(other.Write(ctx, 0, block), s.Oust(ctx, rival.Port())); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestGateLogins(t *testing.T) {
	f := newFake(t)
	cfg, b := gated(t, f.config())
	for what, l := range map[string]Login{
		"another name": {cfg.Portal, "iqn.test:other", firstISID}, "another ISID": {cfg.Portal, cfg.Initiator, [6]byte{0x80, 1}},
		"another portal": {"127.0.0.1:1", cfg.Initiator, firstISID},
	} {
		if _, err := b.Enter(t.Context(), l); !errors.Is(err, ErrNotGranted) {
			t.Errorf("%s: %v", what, err)
		}
	}
	s := dialTest(t, cfg)
	f.dropAll()
	// The session learns of the end of the gate's connection without sending anything, and logs in again.
	waitFor(t, func() bool {
		f.mu.Lock()
		defer f.mu.Unlock()
		return f.logins > 1
	})
	mustDo(t, "write", s.Write(t.Context(), ownFirst, make([]byte, 512)))
}

// rawPDU is one without digests.
func rawPDU(h header, data []byte) []byte {
	h.setDataLen(len(data))
	return slices.Concat(h[:], data, make([]byte, pdu.Padding(len(data))))
}

// commandPDU has all data that fit as immediate ones.
func commandPDU(tag uint32, c cdb, out []byte, immediate int) []byte {
	return rawPDU((&task{command: command{cdb: c, out: out}, itt: tag}).header(0, 0, 0), out[:immediate])
}

func answerPDU(op opcode, flags byte, tag, transfer uint32, data []byte) []byte {
	h := header{0: byte(op), 1: flags}
	h.put32(16, tag)
	h.put32(20, transfer)
	return rawPDU(h, data)
}

func testInspector(rivals ...Port) *inspector {
	return newInspector(&rights{Grant: testGrant(Port{Initiator: "own"}, rivals...)}, defaultParams())
}

// TestInspector sends what no honest initiator does. All but the last PDU of each case pass.
func TestInspector(t *testing.T) {
	rival := Port{Initiator: "rival"}
	unmap, block := cdb{0: scsiUnmap, 8: parameterSize}, make([]byte, 512)
	reserve := func(action, kind byte, p []byte) []byte {
		return commandPDU(9, cdbReserve(scsiReserveOut, action, kind, 24), p, 24)
	}
	preempt := reserve(actionPreempt, 5, reserveParameters(1, portKey(rival), false))
	changed := func(b []byte, at int, v byte) []byte { b = slices.Clone(b); b[at] = v; return b }
	keys := answerPDU(opDataIn, flagStatus, 1, 0, binary.BigEndian.AppendUint64([]byte{7: 8}, portKey(rival)))
	read := commandPDU(1, cdbBlocks(scsiRead16, ownFirst, 1), nil, 0)
	reset := rawPDU(header{0: byte(opTaskRequest), 1: flagFinal | functionResetUnit}, nil)
	for name, pdus := range map[string][][]byte{
		"zeros to the unit's end":        {commandPDU(1, cdbBlocks(scsiWriteSame16, ownFirst, 0), block, 512)},
		"an address that wraps":          {commandPDU(1, cdbBlocks(scsiWrite16, 1<<64-1, ownFirst+2), nil, 0)},
		"more data than blocks":          {commandPDU(1, cdbBlocks(scsiWrite16, ownFirst+ownCount-1, 1), slices.Concat(block, block), 512)},
		"WRITE(10)":                      {commandPDU(1, cdb{0x2a, 0, 0, 0, 8, 0, 0, 0, 1}, block, 512)},
		"another VM's mapping":           {commandPDU(1, cdbLBAStatus(ownFirst), nil, 0), commandPDU(2, cdbLBAStatus(ownFirst+ownCount), nil, 0)},
		"FORMAT UNIT":                    {commandPDU(1, cdb{0x04}, nil, 0)},
		"another unit":                   {changed(read, 9, 1)},
		"a longer CDB":                   {append(changed(read, 4, 1), 0, 0, 0, 0)},
		"a discard":                      {commandPDU(1, unmap, unmapParameters(ownFirst, 1), 24), commandPDU(2, unmap, unmapParameters(0, 1), 24)},
		"a discard in two parts":         {commandPDU(1, unmap, unmapParameters(0, 1), 8)},
		"a discard by R2T":               {commandPDU(1, unmap, make([]byte, 24), 0), answerPDU(opR2T, 0, 1, 7, nil), answerPDU(opDataOut, 0, 1, 7, unmapParameters(0, 1))},
		"data by another command's tag":  {commandPDU(1, cdbBlocks(scsiWrite16, ownFirst, 1), block, 0), answerPDU(opR2T, 0, 1, 7, nil), answerPDU(opDataOut, 0, 1, 8, block)},
		"a PDU within a function's data": {rawPDU(header{0: byte(opTaskRequest), 1: flagFinal | functionAbortTask}, read)},
		"a PDU within a ping":            {rawPDU(header{}, read)},
		"a login":                        {rawPDU(header{0: byte(opLoginRequest)}, nil)},
		"a reset of the target":          {changed(reset, 1, flagFinal|7)},
		"resets without end":             slices.Repeat([][]byte{reset}, maxFenceRounds+1),
		"CLEAR":                          {reserve(3, 5, reserveParameters(1, 0, false))},
		"an exclusive reservation":       {reserve(actionReserve, 3, reserveParameters(1, 0, false))},
		"a registration for others":      {reserve(actionRegister, 5, changed(reserveParameters(0, 1, false), 20, 8))},
		"a key that wasn't listed":       {preempt},
		"a list from its own disk":       {read, keys, preempt},
		"a list by a tag that is in use": {read, commandPDU(1, cdbReserve(scsiReserveIn, 0, 0, 1024), nil, 0)},
		"another key beside the rival's": {commandPDU(1, cdbReserve(scsiReserveIn, 0, 0, 1024), nil, 0), keys, preempt, changed(changed(preempt, 19, 10), 48+15, 0)},
	} {
		s := testInspector(rival)
		for i, b := range pdus {
			n, err := 0, error(nil)
			if opcode(b[0]) >= opNopIn {
				n, err = s.inward(b)
			} else {
				n, err = s.outward(b, time.Time{})
			}
			if last := i == len(pdus)-1; last && (n > 0 || !errors.Is(err, ErrNotGranted)) || !last && (n != len(b) || err != nil) {
				t.Errorf("%s: of PDU %d, %d bytes pass: %v", name, i, n, err)
			}
		}
	}
}

// TestSharedKey: a port that takes another one's key can't have that one preempted.
func TestSharedKey(t *testing.T) {
	s := testInspector(Port{Initiator: "rival"})
	s.learn([]Registration{{Key: 1, Port: Port{Initiator: "other"}}, {Key: 1, Port: Port{Initiator: "own"}}, {Key: 2, Port: Port{Initiator: "rival"}}})
	if s.rivals[1] || !s.rivals[2] {
		t.Errorf("%v", s.rivals)
	}
}

// FuzzInspector: however the bytes are cut, the same ones pass, and they hold no command for other blocks.
func FuzzInspector(f *testing.F) {
	write := commandPDU(1, cdbBlocks(scsiWrite16, ownFirst, 1), make([]byte, 512), 512)
	f.Add(slices.Concat(write, commandPDU(2, cdbBlocks(scsiRead16, 0, 1), nil, 0)), answerPDU(opR2T, 0, 1, 7, nil), uint8(7))
	f.Add(commandPDU(1, cdb{0: scsiUnmap, 8: parameterSize}, unmapParameters(ownFirst, 1), 24), answerPDU(opDataIn, flagStatus, 1, 0, write), uint8(0))
	f.Fuzz(func(t *testing.T, out, in []byte, step uint8) {
		s := testInspector()
		whole, _ := s.outward(out, time.Time{})
		if n, err := s.inward(in); n > len(in) || err != nil {
			t.Fatal(n, err)
		}
		s, passed := testInspector(), 0
		for end, err := 0, error(nil); end < len(out) && err == nil; {
			var n int
			end = min(len(out), end+1+int(step))
			n, err = s.outward(out[passed:end], time.Time{})
			passed += n
		}
		if passed != whole {
			t.Fatalf("%d bytes pass in pieces, and %d at once", passed, whole)
		}
		for b := out[:passed]; len(b) >= headerLen; {
			h := (*header)(b)
			lba, n := binary.BigEndian.Uint64(h[34:]), uint64(h.u32(42))
			writes := slices.Contains([]byte{scsiWrite16, scsiWriteSame16, scsiCompareAndWrite}, h[32])
			if h.op() == opSCSICommand && writes && (lba < ownFirst || lba > ownFirst+ownCount || n == 0 || lba+n > ownFirst+ownCount) {
				t.Fatalf("a write of %d blocks at %d passes", n, lba)
			}
			b = b[min(len(b), headerLen+h.dataLen()+pdu.Padding(h.dataLen())):]
		}
	})
}

package iscsi

import (
	"bytes"
	"encoding/binary"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// What storage systems do that the targets on other tests' machines don't.

// attention is a unit attention to the first command with an operation code.
func attention(code, qualifier byte) func(c *fakeConn, h *header) {
	return func(c *fakeConn, h *header) {
		c.status(h.itt(), statusCheckCondition, fixedSense(senseUnitAttention, code, qualifier))
	}
}

// TestUnitNotReadyForLogin: a controller that takes over lets initiators in before it knows the unit. Its first answers, blank
// or refused, don't make the unit another one.
func TestUnitNotReadyForLogin(t *testing.T) {
	for name, do := range map[string]func(c *fakeConn, h *header){
		"blank serial number": func(c *fakeConn, h *header) { c.reply(h, append([]byte{0, 0x80, 0, 8}, "        "...)) },
		"no such page": func(c *fakeConn, h *header) {
			c.status(h.itt(), statusCheckCondition, fixedSense(senseIllegalRequest, 0x24, 0))
		},
		"hardware error": func(c *fakeConn, h *header) { c.status(h.itt(), statusCheckCondition, fixedSense(4, 0x44, 0)) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newFake(t)
			s := dialTest(t, f.config())
			var ready atomic.Bool
			f.mu.Lock()
			f.intercept = func(c *fakeConn, h *header, _ []byte) bool {
				early := h.op() == opSCSICommand && h[32] == scsiInquiry && h[33] == 1 && h[34] == 0x80 && c.n > 1 && !ready.Swap(true)
				if early {
					do(c, h)
				}
				return early
			}
			f.mu.Unlock()
			f.dropAll()
			mustDo(t, "write", s.Write(t.Context(), 0, make([]byte, 512)))
			if !ready.Load() {
				t.Error("nobody asked for the serial number")
			}
		})
	}
}

// TestUnitInItsPlace: a unit that takes another one's place while the session goes on isn't written to, whether the target
// tells of it or only fails what comes in between.
func TestUnitInItsPlace(t *testing.T) {
	for name, do := range map[string]func(c *fakeConn, h *header){
		"inquiry data changed": attention(0x3f, 0x03),
		"list of LUNs changed": attention(0x3f, 0x0e),
		"no such LUN for a moment": func(c *fakeConn, h *header) {
			c.status(h.itt(), statusCheckCondition, fixedSense(senseIllegalRequest, 0x25, 0))
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newFake(t)
			s := dialTest(t, f.config())
			onFirst(f, scsiWrite16, func(c *fakeConn, h *header) {
				c.f.mu.Lock()
				c.f.serial = "two"
				c.f.mu.Unlock()
				do(c, h)
			})
			err := s.Write(t.Context(), 0, bytes.Repeat([]byte{1}, 512))
			if err == nil || !strings.Contains(err.Error(), "another logical unit") || f.counted(scsiWrite16) != 1 {
				t.Errorf("%v, %d WRITEs", err, f.counted(scsiWrite16))
			}
		})
	}
	f := newFake(t)
	s := dialTest(t, f.config())
	onFirst(f, scsiWrite16, attention(0x3f, 0x0e))
	mustDo(t, "write to the same unit", s.Write(t.Context(), 0, make([]byte, 512)))
	if s.Logins() != 1 {
		t.Errorf("%d logins", s.Logins())
	}
}

// TestEndlessAttention: a target that says the same with each answer is given up.
func TestEndlessAttention(t *testing.T) { untimed(t, endlessAttention) }

func endlessAttention(t *testing.T, f *fakeTarget) {
	cfg := f.config()
	cfg.MaxOffline = time.Second
	s := dialTest(t, cfg)
	asked := func() int { return f.counted(scsiServiceIn16) + f.counted(scsiInquiry) }
	before := asked()
	f.mu.Lock()
	f.intercept = func(c *fakeConn, h *header, _ []byte) bool {
		if h.op() == opSCSICommand {
			attention(0x2a, 0x09)(c, h)
		}
		return h.op() == opSCSICommand
	}
	f.mu.Unlock()
	done := make(chan error, 1)
	go func() { done <- s.Sync(t.Context()) }()
	waitFor(t, func() bool { return len(done) == 1 || asked() > before+1000 })
	if n := asked() - before; len(done) == 0 || <-done == nil {
		t.Errorf("after %d commands no error", n)
	}
}

// TestForgottenCommand: a target that resets the unit for another host ends this one's commands without a word. Only the next
// command is told; none comes by itself.
func TestForgottenCommand(t *testing.T) { untimed(t, forgottenCommand) }

func forgottenCommand(t *testing.T, f *fakeTarget) {
	cfg := f.config()
	cfg.Timeout = 4 * time.Second
	s := dialTest(t, cfg)
	f.mu.Lock()
	reset := false
	f.intercept = func(c *fakeConn, h *header, _ []byte) bool {
		switch {
		case h.op() != opSCSICommand || c.n > 1:
		case h[32] == scsiWrite16:
			reset = true
			return true
		case reset:
			reset = false
			attention(0x29, 0x03)(c, h)
			return true
		}
		return false
	}
	f.mu.Unlock()
	start := time.Now()
	mustDo(t, "write", s.Write(t.Context(), 0, make([]byte, 512)))
	if took := time.Since(start); took > 2*cfg.Timeout || s.Logins() != 2 || f.counted(scsiWrite16) != 2 {
		t.Errorf("%v, %d logins, %d WRITEs", took, s.Logins(), f.counted(scsiWrite16))
	}
}

// TestLostRead has a target drop a read without telling anybody. A second case only takes long for
// all reads, which costs no login.
func TestLostRead(t *testing.T) {
	for _, lost := range []bool{true, false} {
		untimed(t, func(t *testing.T, f *fakeTarget) {
			cfg := f.config()
			cfg.Timeout = 4 * time.Second
			wired(f, &cfg)
			s := dialTest(t, cfg)
			var reads atomic.Int32
			start, data := time.Now(), bytes.Repeat([]byte{7}, 512)
			f.mu.Lock()
			copy(f.disk, data)
			f.intercept = func(c *fakeConn, h *header, _ []byte) bool {
				if h.op() != opSCSICommand || h[32] != scsiRead16 {
					return false
				}
				if held := *h; !lost {
					time.AfterFunc(time.Until(start.Add(5*cfg.Timeout)), func() { c.reply(&held, data) })
				}
				return reads.Add(1) == 1 || !lost
			}
			f.mu.Unlock()
			got := make([]byte, 512)
			mustDo(t, "read", s.Read(t.Context(), 0, got))
			took, logins := time.Since(start), int(s.Logins())
			if !bytes.Equal(got, data) || lost && (took > 3*cfg.Timeout || logins != 2) || !lost && (logins != 1 || reads.Load() != 2) {
				t.Errorf("lost %v: %v, %d logins, %d READs", lost, took, logins, reads.Load())
			}
		})
	}
}

// TestSlowCommand: one that only takes long is waited for, also behind a reset that it has nothing to do with.
func TestSlowCommand(t *testing.T) { untimed(t, slowCommand) }

func slowCommand(t *testing.T, f *fakeTarget) {
	s := dialTest(t, f.config())
	onFirst(f, scsiTestUnitReady, attention(0x29, 0))
	f.mu.Lock()
	resets := f.intercept
	var held *fakeWrite
	f.intercept = func(c *fakeConn, h *header, data []byte) bool {
		switch {
		case resets(c, h, data):
			return true
		case h.op() == opSCSICommand && h[32] == scsiWrite16:
			held = &fakeWrite{h: *h, data: data, got: len(data)}
			return true
		case h.op() == opSCSICommand && h[32] == scsiSyncCache16:
			c.pull(held)
		}
		return false
	}
	f.mu.Unlock()
	written := make(chan error)
	mustDo(t, "command that is told of a reset", s.exec1(t, scsiTestUnitReady))
	before := f.counted(scsiTestUnitReady)
	go func() { written <- s.Write(t.Context(), 0, make([]byte, 512)) }()
	// Every eighth of the timeout it is asked after, and a forgotten one is given up after a half.
	waitFor(t, func() bool { return f.counted(scsiTestUnitReady) >= before+6 })
	mustDo(t, "sync", s.Sync(t.Context()))
	mustDo(t, "write", <-written)
	if s.Logins() != 1 {
		t.Errorf("%d logins", s.Logins())
	}
}

// exec1 runs a command without data.
func (s *Session) exec1(t *testing.T, op byte) error {
	_, err := s.exec(t.Context(), command{op: "command", cdb: cdb{op}})
	return err
}

// TestStandbyPortal: where another portal is known, nobody waits at one whose controller doesn't serve the unit, neither at a
// login nor later.
func TestStandbyPortal(t *testing.T) { untimed(t, standbyPortal) }

func standbyPortal(t *testing.T, f *fakeTarget) {
	second := f.another()
	cfg := f.config()
	cfg.Timeout, cfg.Second = 20*time.Second, second.Addr().String()
	var serves atomic.Value
	serves.Store(cfg.Second)
	f.mu.Lock()
	f.intercept = func(c *fakeConn, h *header, _ []byte) bool {
		if h.op() != opSCSICommand || c.nc.LocalAddr().String() == serves.Load() {
			return false
		}
		c.status(h.itt(), statusCheckCondition, fixedSense(senseNotReady, 0x04, 0x0b))
		return true
	}
	f.mu.Unlock()
	start := time.Now()
	s := dialTest(t, cfg)
	mustDo(t, "write by the second portal", s.Write(t.Context(), 0, make([]byte, 512)))
	serves.Store(cfg.Portal)
	mustDo(t, "write by the first portal", s.Write(t.Context(), 0, make([]byte, 512)))
	if took := time.Since(start); took > cfg.Timeout/2 {
		t.Errorf("it took %v", took)
	}
}

// TestRecovered: a command that was done with some effort was done.
func TestRecovered(t *testing.T) {
	f := newFake(t)
	s := dialTest(t, f.config())
	onFirst(f, scsiCompareAndWrite, func(c *fakeConn, h *header) {
		c.status(h.itt(), statusCheckCondition, fixedSense(senseRecovered, 0x17, 1))
	})
	if swapped, err := s.CompareAndWrite(t.Context(), 0, make([]byte, 512), make([]byte, 512)); !swapped || err != nil {
		t.Errorf("%v, %v", swapped, err)
	}
}

// TestIrrelevantKey: without immediate data FirstBurstLength has no meaning, and a target may say so.
func TestIrrelevantKey(t *testing.T) {
	p := defaultParams()
	err := p.apply(keyList{{"ImmediateData", "No"}, {"FirstBurstLength", "Irrelevant"}, {"MaxBurstLength", "65536"}})
	if err != nil || p.immediateData || p.maxBurst != 65536 {
		t.Errorf("%+v, %v", p, err)
	}
}

// TestProbesBehindGrowth: commands that are tried behind the last block don't hit one that came without a word.
func TestProbesBehindGrowth(t *testing.T) {
	f := newFake(t)
	s := dialTest(t, f.config())
	grown := bytes.Repeat([]byte("data"), 2<<20)
	f.mu.Lock()
	f.disk = bytes.Clone(grown)
	f.intercept = func(c *fakeConn, h *header, _ []byte) bool {
		tried := h.op() == opSCSICommand && (h[32] == scsiCompareAndWrite || h[32] == scsiWriteSame16)
		behind := tried && binary.BigEndian.Uint64(h[34:]) >= uint64(len(grown)/512)
		if behind {
			c.status(h.itt(), statusCheckCondition, fixedSense(senseIllegalRequest, 0x21, 0))
		}
		return behind
	}
	f.mu.Unlock()
	got, err := s.Features(t.Context())
	if err != nil || got.WriteSame != Yes || !bytes.Equal(f.disk, grown) {
		t.Errorf("%v; %+v; unchanged: %v", err, got, bytes.Equal(f.disk, grown))
	}
}

// TestSilentGrowth: a unit that grows without a word is found larger when it matters, and one that shrank isn't used.
func TestSilentGrowth(t *testing.T) {
	f := newFake(t)
	s := dialTest(t, f.config())
	before, _ := s.Capacity()
	resize := func(n int) {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.disk = make([]byte, n)
	}
	resize(8 << 20)
	mustDo(t, "measure", s.Measure(t.Context()))
	if now, _ := s.Capacity(); now != 2*before {
		t.Errorf("%d blocks after %d", now, before)
	}
	resize(1 << 20)
	if err := s.Measure(t.Context()); !errors.Is(err, errChanged) {
		t.Errorf("got %v", err)
	}
	if err := s.Sync(t.Context()); err == nil || !strings.Contains(err.Error(), "another logical unit") {
		t.Errorf("got %v", err)
	}
}

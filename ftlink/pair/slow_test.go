package pair

import (
	"strings"
	"testing"
	"time"
)

// script runs commands of TestScripts.
func (w *world) script(t *testing.T, lines ...string) {
	t.Helper()
	for _, line := range lines {
		if err := w.command(strings.Fields(line)); err != nil {
			t.Fatal(err)
		}
	}
}

// protectedPair returns a world in which a is the primary and b the secondary.
func protectedPair(t *testing.T, stall time.Duration) (w *world, a, b *host) {
	t.Helper()
	w = newWorld()
	w.stall = stall
	w.script(t, "start a", "start b", "command a start", "quiet 2s")
	return w, w.hosts[0], w.hosts[1]
}

func (h *host) serves() bool { return h.guest == "live" && h.gate == GateOpen && h.w.now < h.lease }

func TestFailoverOutlastsSlowSwap(t *testing.T) {
	for _, takes := range []string{"7s", "9s", "1m"} {
		w, _, b := protectedPair(t, 0)
		w.script(t, "slow b "+takes, "kill a", "quiet 10m")
		if !b.serves() || w.block.Epoch != 4 || !w.block.HasHeir() {
			t.Errorf("swaps take %s; want b live by one swap, with a lease:\n%s", takes, w.state())
		}
	}
}

func TestLeaseIsWaivedWhileCounterIsSlow(t *testing.T) {
	w, _, b := protectedPair(t, 0)
	b.slowCounter = time.Minute
	w.script(t, "slow b 1m", "kill a", "run 5m")
	if !b.serves() || w.block.HasHeir() || strings.Count(w.trace.String(), "too slow for a lease") != 1 {
		t.Fatalf("want b live without an heir, and one event:\n%s%s", &w.trace, w.state())
	}
	b.slowCounter = 0
	if w.script(t, "slow b 0s", "quiet 10m"); !b.serves() || !w.block.HasHeir() {
		t.Errorf("the heir isn't named again on a quick volume:\n%s", w.state())
	}
}

func TestSlowFlushStartsNoFailover(t *testing.T) {
	for _, takes := range []time.Duration{3100 * time.Millisecond, 4 * time.Second, time.Minute} {
		w, a, _ := protectedPair(t, 0)
		before := w.block
		a.flushedAt = w.now + takes
		if w.script(t, "run 2m"); w.block != before || !a.m.Protected() {
			t.Errorf("a flush of %v:\n%s", takes, &w.trace)
		}
	}
}

// Either host may be the last to learn of the swap, as each flushes the volume first.
func TestSwitchoverOutlastsSlowFlush(t *testing.T) {
	for _, takes := range []time.Duration{700 * time.Millisecond, 2 * time.Second, time.Minute} {
		for last := range 2 {
			w, _, b := protectedPair(t, 0)
			before := w.block
			w.script(t, "run 100ms")
			w.hosts[last].flushedAt = w.now + takes
			w.script(t, "command a switchover", "run 3m")
			if w.block.Epoch != before.Epoch+1 || b.m.role != Primary || !b.m.Protected() {
				t.Errorf("%s waits %v for a flush:\n%s", w.hosts[last].name(), takes, &w.trace)
			}
		}
	}
}

// Only one host's path to the volume is slow, so the other's flush returns at once.
func TestSwitchoverOutlastsSlowPath(t *testing.T) {
	w, _, b := protectedPair(t, 0)
	before := w.block
	w.script(t, "run 100ms", "slow b 2s", "command a switchover", "run 1m")
	if w.block.Epoch != before.Epoch+1 || b.m.role != Primary || !b.m.Protected() {
		t.Errorf("want b to be the primary by one swap:\n%s", &w.trace)
	}
}

func TestSlowStopStartsNoFailover(t *testing.T) {
	w, a, b := protectedPair(t, 0)
	w.script(t, "slow a 1500ms", "command a stop", "run 1m")
	if w.block.Kind != Free || a.m.role != Standby || b.m.role != Standby {
		t.Errorf("want the VM off:\n%s", &w.trace)
	}
}

func TestStopWithoutVolumeLeavesTheVMToTheSecondary(t *testing.T) {
	w, _, b := protectedPair(t, 0)
	w.script(t, "volume a down", "command a stop", "run 10s")
	if !b.serves() {
		t.Errorf("want b live:\n%s", &w.trace)
	}
}

func TestLongQueueStartsNoFailover(t *testing.T) {
	for _, progress := range []bool{true, false} {
		w, a, _ := protectedPair(t, 0)
		ops := a.m.ops
		w.script(t, "slow a 30s")
		for range 20 {
			if w.script(t, "run 1s"); progress {
				a.step(a.m, VolumeBusy{})
			}
		}
		if stays := w.block.Kind == Pair; stays != progress || progress && a.m.ops > ops+1 {
			t.Errorf("other commands complete: %v; %d reads:\n%s", progress, a.m.ops-ops, &w.trace)
		}
	}
}

func TestStallLimit(t *testing.T) {
	for _, limit := range []time.Duration{DefaultStall, 2 * time.Second} {
		for _, name := range []string{"a", "b"} {
			for stall, outlasted := range map[time.Duration]bool{limit: true, limit + 150*time.Millisecond: false} {
				w, _, _ := protectedPair(t, limit)
				before := w.block
				if w.script(t, "pause "+name+" "+stall.String(), "run 5s"); (w.block == before) != outlasted {
					t.Errorf("limit %v, %s stalls for %v:\n%s", limit, name, stall, &w.trace)
				}
			}
		}
	}
}

func TestPlainDeathIsDetectedQuickly(t *testing.T) {
	for dead, name := range []string{"a", "b"} {
		for sign, quick := range map[Input]bool{LinkDown{}: true, CarrierLost{}: true, VolumeBusy{}: false} {
			w, _, _ := protectedPair(t, DefaultStall)
			other := w.hosts[1-dead]
			w.script(t, "kill "+name, "run 80ms")
			other.step(other.m, sign)
			if w.script(t, "run 100ms"); other.serves() != quick {
				t.Errorf("180 ms after the death of %s, with %T:\n%s", name, sign, w.state())
			}
		}
	}
}

// A cable that is back, or that the stream has left, is no sign of death.
func TestStallAfterLostCarrier(t *testing.T) {
	for _, then := range []string{"heal", "cut direct"} {
		w, _, b := protectedPair(t, DefaultStall)
		before := w.block
		b.step(b.m, CarrierLost{})
		if w.script(t, "detour 300ms", then, "run 1s", "pause a 400ms", "run 2s"); w.block != before {
			t.Errorf("%s:\n%s", then, &w.trace)
		}
	}
}

// A stall that the pair outlasts may come while the stream changes its path, and delays that.
func TestStallDuringDetourKeepsProtection(t *testing.T) {
	const detour = 450 * time.Millisecond // three echoes and a handshake, on a busy host
	for _, limit := range []time.Duration{50 * time.Millisecond, DefaultStall, 2 * time.Second} {
		for _, name := range []string{"a", "b"} {
			w, _, _ := protectedPair(t, limit)
			before := w.block
			w.script(t, "detour "+(detour+limit).String(), "cut direct", "run 200ms")
			w.script(t, "pause "+name+" "+limit.String(), "run 5s")
			if w.block != before {
				t.Errorf("%s stalls for %v:\n%s", name, limit, &w.trace)
			}
		}
	}
}

// The other host's block may vanish, if its flush failed. A block that this copy has won may not.
func TestUndoneBlock(t *testing.T) {
	s := reach(t, Standby, LevelVerified)
	for _, b := range []Block{block(Solo, 2, peerHost), block(Free, 1, 0)} {
		s.tick(time.Second)
		if s.answer(Current, b); s.m.block != b {
			t.Errorf("read %v, and goes by %v", b, s.m.block)
		}
	}
	s = reach(t, Alone, LevelVerified)
	s.tick(time.Second)
	if s.answer(Current, block(Free, 1, 0)); s.m.block.Kind != Solo || s.m.trouble != errOlder {
		t.Errorf("goes by %v: %v", s.m.block, s.m.trouble)
	}
}

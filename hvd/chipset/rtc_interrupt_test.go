package chipset

import (
	"math/rand/v2"
	"testing"
	"time"
)

// interruptingRTC shows 23:59:58.25 at guest time 0. writes are pairs of register and value.
func interruptingRTC(writes ...uint8) *RTC {
	r := NewRTC(time.Date(2026, 12, 31, 23, 59, 58, 250e6, time.UTC))
	r.EnableInterrupts()
	for ; len(writes) > 0; writes = writes[2:] {
		rtcWrite(r, writes[0], writes[1], 0)
	}
	return r
}

// serve takes the next interrupt as a handler does, and returns its time and register C.
func serve(t *testing.T, r *RTC) (uint64, uint8) {
	t.Helper()
	at, armed := r.Deadline()
	if !armed || r.Advance(at-1) || !r.Advance(at) {
		t.Fatalf("the pin doesn't rise exactly at the deadline %d (armed: %t)", at, armed)
	}
	if _, armed := r.Deadline(); armed || r.Advance(at) {
		t.Fatal("it interrupts again before register C is read")
	}
	flags := rtcRead(r, rtcC, at)
	if r.Interrupt() || rtcRead(r, rtcC, at) != 0 {
		t.Fatal("reading register C doesn't clear it")
	}
	return at, flags
}

func TestRTCPeriodicRates(t *testing.T) {
	for selected, hz := range []int{1: 256, 128, 8192, 4096, 2048, 1024, 512, 256, 128, 64, 32, 16, 8, 4, 2} {
		r := interruptingRTC(rtcA, 0x20|uint8(selected), rtcB, 0x42)
		count := 0
		for at, armed := r.Deadline(); armed && at <= 3e9; at, armed = r.Deadline() {
			if _, flags := serve(t, r); flags&0xc0 != 0xc0 {
				t.Fatalf("register C is %#x", flags)
			}
			count++
		}
		if count != 3*hz {
			t.Errorf("rate %d: %d interrupts in 3 s, want %d Hz", selected, count, hz)
		}
	}
}

func TestRTCUpdateAndAlarm(t *testing.T) {
	const first, hour = 750 * time.Millisecond, time.Hour // the clock shows 23:59:59 at first
	midnight := first + time.Second
	for name, c := range map[string]struct {
		b, hours, minutes, seconds uint8
		at, again                  time.Duration
		flags                      uint8
	}{
		"update":       {0x12, 1, 0, 0, first, time.Second, 0x90},
		"daily":        {0x22, 0x13, 0x45, 0x10, midnight + 13*hour + 2710*time.Second, 24 * hour, 0xb0},
		"just missed":  {0x22, 0x23, 0x59, 0x58, first - time.Second + 24*hour, 24 * hour, 0xb0},
		"binary":       {0x26, 13, 0, 0, midnight + 13*hour, 24 * hour, 0xb0},
		"1 p.m.":       {0x20, 0x81, 0, 0, midnight + 13*hour, 24 * hour, 0xb0},
		"12 a.m.":      {0x20, 0x12, 0, 0, midnight, 24 * hour, 0xb0},
		"hourly":       {0x22, 0xc0, 0x01, 0, midnight + time.Minute, hour, 0xb0},
		"every minute": {0x22, 0xff, 0xc5, 0x30, midnight + 30*time.Second, time.Minute, 0xb0},
		"every second": {0x22, 0xff, 0xff, 0xff, first, time.Second, 0xb0},
	} {
		r := interruptingRTC(rtcA, 0x20, 1, c.seconds, 3, c.minutes, 5, c.hours, rtcB, c.b)
		at, flags := serve(t, r)
		next, _ := serve(t, r)
		if time.Duration(at) != c.at || time.Duration(next-at) != c.again || flags != c.flags {
			t.Errorf("%s: at %v with flags %#x, again after %v", name, time.Duration(at), flags, time.Duration(next-at))
		}
	}
}

func TestRTCStaysQuiet(t *testing.T) {
	old := NewRTC(time.Unix(0, 0))
	rtcWrite(old, rtcB, 0x72, 0)
	for name, r := range map[string]*RTC{
		"before version 5":   old,
		"nothing enabled":    interruptingRTC(),
		"divider in reset":   interruptingRTC(rtcA, 0x76, rtcB, 0x72),
		"being set":          interruptingRTC(rtcB, 0x82, rtcB, 0xb2),
		"alarm at second 7A": interruptingRTC(1, 0x7a, 3, 0xff, 5, 0xff, rtcB, 0x22),
		"alarm at hour 24":   interruptingRTC(5, 0x24, rtcB, 0x22),
	} {
		if _, armed := r.Deadline(); armed || r.Advance(uint64(48*time.Hour)) {
			t.Errorf("%s: it interrupts", name)
		}
	}
	if b := rtcRead(interruptingRTC(rtcB, 0x12, rtcB, 0x92), rtcB, 0); b != 0x82 {
		t.Errorf("register B is %#x: SET must clear UIE", b)
	}
}

func TestRTCFlagsWithoutInterrupts(t *testing.T) {
	r := interruptingRTC()
	if c := rtcRead(r, rtcC, 2e9); c != 0x70 { // the alarm registers say midnight
		t.Errorf("register C is %#x, want all flags and no request", c)
	}
	if rtcWrite(r, rtcB, 0x42, 2.1e9); !r.Interrupt() {
		t.Error("enabling a source whose flag is set doesn't interrupt at once")
	}
}

// Two copies of a guest must agree however often each advances the clock.
func TestRTCIgnoresStepSize(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	fine, coarse := interruptingRTC(), interruptingRTC()
	for now, i := uint64(0), 0; i < 20_000; i++ {
		for range 3 {
			now += random.Uint64N(1 << random.IntN(33))
			fine.Advance(now)
		}
		register, v := uint8(random.IntN(rtcD)), uint8(random.Uint32())
		rtcWrite(fine, register, v, now)
		rtcWrite(coarse, register, v, now)
		if a, b := rtcRead(fine, rtcC, now), rtcRead(coarse, rtcC, now); a != b {
			t.Fatalf("step %d: flags %#x and %#x", i, a, b)
		}
	}
}

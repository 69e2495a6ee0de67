package chipset

import "math"

const (
	// The three sources: their enable bits in register B, and their flags in register C.
	rtcPeriodic, rtcAlarm, rtcUpdate = 0x40, 0x20, 0x10
	rtcSources                       = rtcPeriodic | rtcAlarm | rtcUpdate
	rtcRequest                       = 0x80 // of register C

	rtcDividerReset = 0x60 // both bits, of register A
	rtcAnyTime      = 0xc0 // an alarm register from here on matches every value

	never = math.MaxUint64
)

// EnableInterrupts gives the clock its periodic, alarm and update interrupts. That is
// configuration, not state: machines before version 5 have none.
func (r *RTC) EnableInterrupts() { r.interrupts = true }

// Interrupt is the level of the interrupt pin. It stays high until register C is read.
func (r *RTC) Interrupt() bool { return r.RAM[rtcC]&r.RAM[rtcB]&rtcSources != 0 }

// Advance sets the flags that are due by now, whether or not their interrupts are enabled, and
// reports whether the interrupt pin has risen.
func (r *RTC) Advance(now uint64) (rose bool) {
	if !r.interrupts || now <= r.Seen {
		return false
	}
	was := r.Interrupt()
	for source := uint8(rtcUpdate); source <= rtcPeriodic; source <<= 1 {
		// The alarm is compared only at an update, which saves the search at most calls.
		if r.RAM[rtcC]&source == 0 && (source != rtcAlarm || r.next(rtcUpdate) <= now) && r.next(source) <= now {
			r.RAM[rtcC] |= source
		}
	}
	r.Seen = now
	return !was && r.Interrupt()
}

// Deadline is when the interrupt pin rises next.
func (r *RTC) Deadline() (ns uint64, armed bool) {
	if !r.interrupts || r.Interrupt() {
		return 0, false
	}
	ns = never
	for source := uint8(rtcUpdate); source <= rtcPeriodic; source <<= 1 {
		if r.RAM[rtcB]&source != 0 {
			ns = min(ns, r.next(source))
		}
	}
	return ns, ns != never
}

// takeFlags reads register C, which clears it.
func (r *RTC) takeFlags(now uint64) uint8 {
	r.Advance(now)
	flags := r.RAM[rtcC]
	if r.Interrupt() {
		flags |= rtcRequest
	}
	r.RAM[rtcC] = 0
	return flags
}

// next is the first time after Seen at which a source sets its flag. All three are taps of the
// divider that counts the seconds, so they are in phase with the clock.
func (r *RTC) next(source uint8) uint64 {
	const day = 24 * 60 * 60 * nsPerSecond
	today := uint64((r.Base+int64(r.Seen))%day+day) % day
	fraction := today % nsPerSecond
	switch {
	case r.RAM[rtcA]&rtcDividerReset == rtcDividerReset:
		return never
	case source == rtcPeriodic:
		hz := r.rate()
		if hz == 0 {
			return never
		}
		tick := fraction*hz/nsPerSecond + 1
		return addSat(r.Seen, (tick*nsPerSecond+hz-1)/hz-fraction)
	case r.RAM[rtcB]&rtcSet != 0:
		return never
	case source == rtcUpdate:
		return addSat(r.Seen, nsPerSecond-fraction)
	}
	second, ok := r.alarmFrom(int(today/nsPerSecond) + 1)
	if !ok {
		return never
	}
	return addSat(r.Seen, uint64(second)*nsPerSecond-today)
}

// rate is that of the periodic interrupt in Hz, with a crystal of 32.768 kHz; 0: there is none.
func (r *RTC) rate() uint64 {
	switch selected := r.RAM[rtcA] & 0xf; selected {
	case 0:
		return 0
	case 1, 2:
		return 512 >> selected
	default:
		return 65536 >> selected
	}
}

// alarmFrom is the first second from a given one on that the alarm registers match. Both count
// from today's midnight. There is none if a register holds a value that the clock never shows.
func (r *RTC) alarmFrom(second int) (int, bool) {
	const minute, hour = 60, 60 * 60
	find := func(register uint8, from, limit int, encode func(int) uint8) int {
		want := r.RAM[register+1] // each alarm register follows its time register
		for from < limit && want < rtcAnyTime && encode(from) != want {
			from++
		}
		return from
	}
	if find(rtcHours, 0, 24, r.encodeHour) == 24 || find(rtcMinutes, 0, 60, r.encode) == 60 ||
		find(rtcSeconds, 0, 60, r.encode) == 60 {
		return 0, false
	}
	for {
		h, m, s := second/hour%24, second/minute%60, second%60
		if to := find(rtcHours, h, 24, r.encodeHour); to != h {
			second += (to-h)*hour - second%hour
		} else if to := find(rtcMinutes, m, 60, r.encode); to != m {
			second += (to-m)*minute - s
		} else if to := find(rtcSeconds, s, 60, r.encode); to != s {
			second += to - s
		} else {
			return second, true
		}
	}
}

package board

import (
	"time"

	"github.com/duet-ft/duet/hvd/chipset"
)

// IsClockPort says that what a port reads depends on the time: the PIT, the RTC or the PM timer.
func IsClockPort(port uint16) bool {
	return port >= 0x40 && port <= 0x42 || port == 0x61 || port == 0x71 || port == chipset.PMTimer
}

// IsClockAddress says the same of a physical address: the current count of the APIC's timer.
func IsClockAddress(addr uint64) bool { return addr == chipset.APICBase+0x390 }

// Wall is the RTC's date at guest time 0. A guest that sets its RTC moves it.
func (b *Board) Wall() time.Time { return time.Unix(0, b.d.rtc.Base) }

// SetWall sets that date. It is no logged input, so it is only for a machine that hasn't run.
func (b *Board) SetWall(t time.Time) { b.d.rtc.Base = t.UnixNano() }

// SetZone has the RTC show a zone's local time, as it is at Wall. Like SetWall it is only for a
// machine that hasn't run, and needs version 6.
func (b *Board) SetZone(zone *time.Location) {
	_, seconds := b.Wall().In(zone).Zone()
	b.d.rtc.Local, b.d.rtc.Offset = true, time.Duration(seconds)*time.Second
}

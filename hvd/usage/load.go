package usage

import (
	"bytes"
	"os"
	"syscall"

	"github.com/duet-ft/duet/hvd/api"
)

// Meter measures the host's load from one reading to the next. The first covers the time since boot.
type Meter struct{ busy, idle uint64 }

// Read returns the load, without the host's name.
func (m *Meter) Read() api.HostLoad {
	stat, _ := os.ReadFile("/proc/stat")       // unreadable: 0
	meminfo, _ := os.ReadFile("/proc/meminfo") // likewise
	load := m.next(stat, meminfo)
	var system syscall.Sysinfo_t
	if syscall.Sysinfo(&system) == nil {
		load.UptimeSeconds = int64(system.Uptime)
	}
	return load
}

func (m *Meter) next(stat, meminfo []byte) api.HostLoad {
	cpu, _, _ := bytes.Cut(stat, []byte("\n"))
	last := *m
	*m = Meter{idle: field(cpu, 4) + field(cpu, 5)}
	for _, column := range []int{1, 2, 3, 6, 7, 8} { // user and nice include the guests' time
		m.busy += field(cpu, column)
	}
	busy, idle := m.busy-min(last.busy, m.busy), m.idle-min(last.idle, m.idle) // iowait can decrease
	return api.HostLoad{
		CPUPercent:  int(100 * busy / max(busy+idle, 1)),
		MemoryBytes: amount(meminfo, "MemTotal:"), AvailableBytes: available(meminfo),
	}
}

package fitness

import (
	"fmt"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

// window is the time within which errors add up.
const window = time.Hour

// Kind is a kind of hardware error.
type Kind int

// The kinds.
const (
	MemoryCorrected Kind = iota
	MemoryUncorrected
	MemoryRetired
	PCIeCorrected
	PCIeUncorrected
)

// kinds have the number of errors within the window that makes a host unfit. Healthy parts correct
// an error now and then, and a PCIe link does so more often than memory.
var kinds = [...]struct {
	name   string
	reason api.Reason
	limit  int
}{
	MemoryCorrected:   {"corrected memory errors", api.ReasonMemoryErrors, 10},
	MemoryUncorrected: {"uncorrected memory errors", api.ReasonMemoryErrors, 1},
	MemoryRetired:     {"damaged memory pages", api.ReasonMemoryErrors, 1},
	PCIeCorrected:     {"corrected PCIe errors", api.ReasonPCIeErrors, 100},
	PCIeUncorrected:   {"uncorrected PCIe errors", api.ReasonPCIeErrors, 1},
}

// Counter is the kernel's count of one kind of error since the boot.
type Counter struct {
	Kind   Kind
	Device string // empty: the whole host
	N      uint64
}

func (c Counter) name() string {
	if c.Device == "" {
		return kinds[c.Kind].name
	}
	return kinds[c.Kind].name + " at " + c.Device
}

func (c Counter) String() string { return fmt.Sprintf("%s: %d", c.name(), c.N) }

// history is what is remembered of a counter.
type history struct {
	last       Counter
	times      []time.Duration // of the latest errors, oldest first; at most the kind's limit
	quietUntil time.Duration   // no event before that
}

// Counted takes the counters, and returns those that deserve an event: each at most once in a
// window. A counter's first value is no rise, as probing devices at boot leaves errors behind.
func (p *Policy) Counted(now time.Duration, counters []Counter) (risen []Counter) {
	if p.counters == nil {
		p.counters = map[string]*history{}
	}
	for _, c := range counters {
		h := p.counters[c.name()]
		if h == nil {
			h = &history{last: c}
			p.counters[c.name()] = h
		}
		if limit := kinds[c.Kind].limit; c.N > h.last.N {
			for range min(c.N-h.last.N, uint64(limit)) {
				h.times = append(h.times, now)
			}
			h.times = h.times[max(0, len(h.times)-limit):]
			if now >= h.quietUntil {
				h.quietUntil, risen = now+window, append(risen, c)
			}
		}
		h.last = c
	}
	p.failing = Counter{}
	for name, h := range p.counters { // including devices that have dropped off the bus
		rises := len(h.times) == kinds[h.last.Kind].limit && now-h.times[0] < window
		if rises && h.last.N > 0 && (p.failing.N == 0 || name < p.failing.name()) {
			p.failing = h.last
		}
	}
	return risen
}

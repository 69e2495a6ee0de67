package vm

import (
	"slices"
	"sync"
	"time"
)

// Way is how long a client's request takes at each step, from its packet to the answer's. Each time is one host's own: the two clocks are never
// compared. What the network between the hosts takes is Away without the secondary's Executed.
//
//	primary     packet in --Guest--> answer made --Log--> log sent --Away--> acknowledged --Volume--> flushed --Out--> packet out
//	secondary                                             log here --Executed--> acknowledgement sent
type Way struct {
	Held     Times // from the answer's making to its acknowledgement: Log and Away
	Guest    Times
	Log      Times
	Away     Times
	Volume   Times
	Out      Times
	Executed Times

	answers answers // see Added
}

// Times are the last 1,024 of something.
type Times struct {
	mu   sync.Mutex
	last [1024]time.Duration // a ring
	n    int
}

// Note adds one.
func (t *Times) Note(d time.Duration) {
	t.mu.Lock()
	t.last[t.n%len(t.last)] = d
	t.n++
	t.mu.Unlock()
}

// forget begins anew.
func (t *Times) forget() {
	t.mu.Lock()
	t.n = 0
	t.mu.Unlock()
}

// Quantiles are the median and the 99th percentile, 0 if there are none.
func (t *Times) Quantiles() (median, p99 time.Duration) { return t.newest(len(t.last)) }

// newest are the Quantiles of the newest n.
func (t *Times) newest(n int) (median, p99 time.Duration) {
	t.mu.Lock()
	d := make([]time.Duration, min(n, t.n, len(t.last)))
	for i := range d {
		d[i] = t.last[(t.n-1-i)%len(t.last)]
	}
	t.mu.Unlock()
	return quantiles(d)
}

// quantiles reorders d.
func quantiles(d []time.Duration) (median, p99 time.Duration) {
	if len(d) == 0 {
		return 0, 0
	}
	high := len(d) * 99 / 100
	p99 = nth(d, high)
	return nth(d[:high+1], len(d)/2), p99
}

// nth moves the element that sorting would put at n there, with none greater before it, and returns
// it (Hoare's selection). Sorting would be most of what a VM's status costs.
func nth(d []time.Duration, n int) time.Duration {
	for low, high := 0, len(d)-1; low < high; {
		pivot, i, j := d[n], low, high
		for i <= j {
			for d[i] < pivot {
				i++
			}
			for d[j] > pivot {
				j--
			}
			if i <= j {
				d[i], d[j] = d[j], d[i]
				i, j = i+1, j-1
			}
		}
		if j < n {
			low = i
		}
		if n < i {
			high = j
		}
	}
	return d[n]
}

// Median is the first of them.
func (t *Times) Median() time.Duration {
	median, _ := t.Quantiles()
	return median
}

// Delays are the median and the 99th percentile of how long the last 1,024
// effects waited for the output rule, or fewer since the gate last changed.
func (s *Stats) Delays() (median, p99 time.Duration) { return s.Way.Held.Quantiles() }

// passings remember when the log went by a place, piece by piece.
type passings []passing

type passing struct {
	end uint64 // LSN behind the piece
	at  time.Time
}

// maxPassings bounds them: of more, the newest are left out.
const maxPassings = 4096

// note adds a piece.
func (p *passings) note(end uint64, at time.Time) {
	if len(*p) < maxPassings {
		*p = append(*p, passing{end, at})
	}
}

// of is when the piece went by that ends at lsn or behind it. Pieces before that are forgotten.
func (p *passings) of(lsn uint64) (at time.Time, ok bool) {
	n := 0
	for n < len(*p) && (*p)[n].end < lsn {
		n++
	}
	*p = slices.Delete(*p, 0, n)
	if len(*p) == 0 {
		return time.Time{}, false
	}
	return (*p)[0].at, true
}

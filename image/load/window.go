package load

import (
	"slices"
	"time"
)

// maxLatencies is how many latencies of a window are kept; later ones replace the first.
const maxLatencies = 1 << 16

// Window are the requests of a stretch of time.
type Window struct {
	From, To time.Time
	// Requests is how many were answered.
	Requests int
	// Median, P99 and Longest are latencies, of those answered in the window. The longest of all times is kept, the
	// others are of the last 65,536 requests.
	Median, P99, Longest time.Duration
	// Gap is the longest that any one connection went without an answer, which lasted until GapEnd.
	Gap    time.Duration
	GapEnd time.Time
}

// Rate is in requests a second.
func (w Window) Rate() float64 {
	d := w.To.Sub(w.From).Seconds()
	if d <= 0 {
		return 0
	}
	return float64(w.Requests) / d
}

func (w *Window) waited(from, until time.Time) {
	if gap := until.Sub(from); gap > w.Gap {
		w.Gap, w.GapEnd = gap, until
	}
}

// recorder collects one window. It is pure; times are given.
type recorder struct {
	w         Window
	latencies []time.Duration
	last      []time.Time // answer of each connection
}

// begin starts a window of the given connections.
func (r *recorder) begin(now time.Time, connections int) {
	*r = recorder{w: Window{From: now}, last: make([]time.Time, connections)}
	for i := range r.last {
		r.last[i] = now
	}
}

// answer notes the answer that a connection got.
func (r *recorder) answer(connection int, sent, got time.Time) {
	latency := got.Sub(sent)
	if len(r.latencies) < maxLatencies {
		r.latencies = append(r.latencies, latency)
	} else {
		r.latencies[r.w.Requests%maxLatencies] = latency
	}
	r.w.Requests++
	r.w.Longest = max(r.w.Longest, latency)
	r.w.waited(r.last[connection], got)
	r.last[connection] = got
}

// idle notes that a connection asks for nothing until some time.
func (r *recorder) idle(connection int, until time.Time) { r.last[connection] = until }

// end closes the window; connections that wait right now have waited until now.
func (r *recorder) end(now time.Time) Window {
	w := r.w
	w.To = now
	for _, t := range r.last {
		w.waited(t, now)
	}
	if len(r.latencies) > 0 {
		sorted := slices.Clone(r.latencies)
		slices.Sort(sorted)
		w.Median, w.P99 = sorted[len(sorted)/2], sorted[len(sorted)*99/100]
	}
	return w
}

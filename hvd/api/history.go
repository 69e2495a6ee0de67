package api

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

// The spans of a History.
const (
	SpanHour  = "hour"
	SpanDay   = "day"
	SpanMonth = "month"
)

// The series of a History. Each value is the mean of its step.
const (
	SeriesCPU         = "cpu_percent" // of one processor: up to 100 for each of the guest's
	SeriesDiskRead    = "disk_read_bytes_per_second"
	SeriesDiskWrite   = "disk_write_bytes_per_second"
	SeriesNetIn       = "net_in_bytes_per_second"
	SeriesNetOut      = "net_out_bytes_per_second"
	SeriesLag         = "lag_ms"
	SeriesLog         = "log_bytes_per_second"
	SeriesDelayMedian = "delay_median_ms" // see Cost
	SeriesDelayP99    = "delay_p99_ms"
)

// History is a VM's load over time, whichever host ran it.
type History struct {
	Span        string `json:"span"`
	StepSeconds int    `json:"step_seconds"`
	// Times are in seconds of Unix time, ascending, one step apart.
	Times []int64 `json:"times"`
	// Series have one value for each of Times; nil where nothing was measured.
	Series map[string][]*float64 `json:"series"`
	Moves  []Move                `json:"moves"`
}

// The kinds of moves.
const (
	MoveFailover   = "failover"
	MoveSwitchover = "switchover"
	MoveRestart    = "restart" // from its disks, because the host on which it ran unprotected died
)

// Move is a change of the host that runs a VM.
type Move struct {
	At   time.Time `json:"at"`
	Kind string    `json:"kind"` // "failover" or "switchover"
	To   string    `json:"to"`   // the host's name
}

// Cost is the delay that protection has added to a VM's answers in the last minute.
type Cost struct {
	// Note says why there are no figures, such as a VM that is off or sends nothing.
	Note     string  `json:"note,omitempty"`
	Samples  int     `json:"samples"` // the answers that the figures are of
	MedianMS float64 `json:"median_ms"`
	P99MS    float64 `json:"p99_ms"`
	// Parts add up to MedianMS, in the order in which an answer waits for them.
	Parts []CostPart `json:"parts"`
	// After that an answer waits until the volume has flushed the guest's writes. It does so
	// without protection too, so this is no part of the figures above.
	VolumeMedianMS float64 `json:"volume_median_ms"`
	VolumeP99MS    float64 `json:"volume_p99_ms"`
	// Advice says what would shorten it, the most effective first.
	Advice []string `json:"advice"`
}

// The names of a Cost's parts.
const (
	CostLog       = "log"       // the primary sends the log that explains the answer
	CostNetwork   = "network"   // the round trip between the hosts
	CostSecondary = "secondary" // the secondary receives that log and, at "verified", executes it
)

// CostPart is one step of the delay.
type CostPart struct {
	Name  string  `json:"name"`  // Cost...
	Label string  `json:"label"` // for people
	MS    float64 `json:"ms"`
}

// History returns a VM's load over one of the Span... constants.
func (c *Client) History(ctx context.Context, vm, span string) (h History, err error) {
	return h, c.call(ctx, http.MethodGet, vmPath(vm)+"/history?span="+url.QueryEscape(span), nil, &h)
}

// Cost returns what protection costs a VM, on whichever host it runs.
func (c *Client) Cost(ctx context.Context, vm string) (cost Cost, err error) {
	return cost, c.call(ctx, http.MethodGet, vmPath(vm)+"/cost", nil, &cost)
}

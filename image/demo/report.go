package main

import (
	"encoding/json"
	"fmt"
	"strings"
	"text/tabwriter"

	"github.com/duet-ft/duet/hvd/api"
)

const (
	// wantedFailovers is how many failovers the demo makes.
	wantedFailovers = 2
	// clean and notChecked are what Fsck says when there is nothing to complain about.
	clean      = "clean"
	notChecked = "not checked"
	// noSamples stands for a figure that is zero because nothing was measured.
	noSamples = "no samples"
)

// Delay is how long effects waited for the output rule, in ms.
type Delay struct {
	Median float64 `json:"median"`
	P99    float64 `json:"p99"`
}

// Delays are those of the two levels of the output rule.
type Delays struct {
	Verified Delay `json:"verified"`
	Received Delay `json:"received"`
}

// Result is what the last line tells. Lists have one number for each failover, those of seedings one for each seeding.
type Result struct {
	// KVM says that the hosts ran by nested virtualization, and weren't emulated.
	KVM bool `json:"kvm,omitempty"`

	Seed         uint64 `json:"seed"`
	Failovers    int    `json:"failovers"`
	Connections  int    `json:"connections"`
	Resets       int    `json:"resets"`
	Acknowledged int    `json:"acknowledged"`
	Lost         int    `json:"lost"`
	Backwards    int    `json:"counters_back"`  // counters that went back
	Doubled      int    `json:"executed_twice"` // counters that ran ahead
	Unread       int    `json:"unread"`         // values that couldn't be read back
	SameBoot     bool   `json:"same_boot"`      // boot_id stayed, uptime grew
	Fsck         string `json:"fsck"`           // "clean", "not checked", or what e2fsck said

	OutageMS    []float64 `json:"outage_ms"`    // the longest that a connection waited for an answer
	DetectionMS []float64 `json:"detection_ms"` // from the last sign of life to suspicion
	ClaimMS     []float64 `json:"claim_ms"`     // to the arbiter's block
	LiveMS      []float64 `json:"live_ms"`      // to the guest running with its network open

	// The primary's network cable is pulled once. That is no failover: the guest stays protected.
	Handovers        int     `json:"handovers"`
	HandoverMS       float64 `json:"handover_ms"`        // until the other host was seen to run the guest
	HandoverOutageMS float64 `json:"handover_outage_ms"` // as OutageMS

	// DiskPull is there if the volume was on a mirror.
	DiskPull *DiskPull `json:"disk_pull,omitempty"`

	OutputDelayMS Delays `json:"output_delay_ms"`

	// The direct link's round trip without the programs at its ends, and the same delays as multiples of it.
	LinkMS                float64 `json:"link_ms"`
	OutputDelayRoundTrips Delays  `json:"output_delay_round_trips"`

	// The direct link's round trip with the programs at its ends: a small message and its answer, under the same load.
	// Then the same delays as multiples of that.
	EchoMS            float64 `json:"echo_ms"`
	OutputDelayEchoes Delays  `json:"output_delay_echoes"`

	SeedMS      []float64 `json:"seed_ms"`
	SeedBytes   []uint64  `json:"seed_bytes"`
	SeedPerUsed []float64 `json:"seed_per_used"` // SeedBytes as multiples of the guest's pages that aren't zero
	PauseMS     []float64 `json:"pause_ms"`

	LogBytesPerTickIdle    float64 `json:"log_bytes_per_tick_idle"`
	ResyncBytesPerTickIdle float64 `json:"resync_bytes_per_tick_idle"` // of them, what resyncs took
	LogBytesPerSecondIdle  float64 `json:"log_bytes_per_second_idle"`
	LogBytesPerSecond      float64 `json:"log_bytes_per_second"` // under load
	LogBytesPerRequest     float64 `json:"log_bytes_per_request"`
	TicksPerSecondIdle     float64 `json:"ticks_per_second_idle,omitempty"`
	ExitsPerTick           float64 `json:"exits_per_tick"`
	ExitsPerRequest        float64 `json:"exits_per_request"`
	RequestsPerSecond      float64 `json:"requests_per_second"`
	RequestMS              Delay   `json:"request_ms"` // as the clients saw it
	Way                    api.Way `json:"way"`        // what a request waited for, at the level "verified"
	LagMS                  float64 `json:"lag_ms"`     // of the secondary's execution, under load

	// Checkpoints are the first primary's, under load. With them, lockstep's figures are 0: those
	// per tick and per request, the way, and the level "received".
	Checkpoints *api.Checkpoints `json:"checkpoints,omitempty"`

	Resyncs     uint64  `json:"resyncs"`
	Divergences uint64  `json:"divergences"`
	Seconds     float64 `json:"seconds"`
	Error       string  `json:"error,omitempty"`
}

// newResult is a result before anything happened.
func newResult(seed uint64) Result {
	none := []float64{}
	return Result{
		Seed: seed, Fsck: notChecked, OutageMS: none, DetectionMS: none, ClaimMS: none, LiveMS: none,
		SeedMS: none, SeedBytes: []uint64{}, SeedPerUsed: none, PauseMS: none,
	}
}

// ok is the verdict. kept says that the pair was left running, so that nothing could check the volume.
func (r Result) ok(kept bool) bool {
	return r.Error == "" && r.Failovers == wantedFailovers && r.Handovers == 1 && r.Connections > 0 && r.Acknowledged > 0 &&
		r.Resets == 0 && r.Lost == 0 && r.Backwards == 0 && r.Doubled == 0 && r.Unread == 0 && r.Divergences == 0 &&
		r.SameBoot && (r.Fsck == clean || kept && r.Fsck == notChecked)
}

// line is the last line.
func (r Result) line() string {
	b, err := json.Marshal(r)
	if err != nil { // a number that JSON doesn't have
		b, _ = json.Marshal(map[string]any{"seed": r.Seed, "failovers": r.Failovers, "error": err.Error()})
	}
	return "RESULT " + string(b) + "\n"
}

// table lays out rows of a name and a text.
func table(rows func(row func(name, format string, args ...any))) string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	rows(func(name, format string, args ...any) {
		fmt.Fprintf(w, "  %s\t%s\n", name, fmt.Sprintf(format, args...))
	})
	_ = w.Flush() // to memory
	return b.String()
}

// summary is the result for everybody. It leaves out what a failed run didn't get to measure.
func (r Result) summary() string {
	return table(func(row func(name, format string, args ...any)) {
		row("failovers", "%d of %d", r.Failovers, wantedFailovers)
		if r.Connections > 0 {
			row("client connections", "%d, of which %d broke", r.Connections, r.Resets)
			row("acknowledged writes", "%d, of which %d were lost", r.Acknowledged, r.Lost)
			row("the VM", "%s", map[bool]string{true: "never restarted", false: "may have RESTARTED"}[r.SameBoot])
		}
		if r.Backwards+r.Doubled+r.Unread > 0 {
			row("WRONG values", "%d counters went back, %d ran ahead, %d values unread", r.Backwards, r.Doubled, r.Unread)
		}
		if r.Divergences > 0 {
			row("DIVERGENCES", "the secondary differed from the primary %d times", r.Divergences)
		}
		if len(r.OutageMS) > 0 {
			row("longest wait, host killed", "%s", list(r.OutageMS, seconds))
		}
		if r.Handovers > 0 {
			row("longest wait, cable pulled", "%s; the VM had moved after %s", seconds(r.HandoverOutageMS), seconds(r.HandoverMS))
		}
		if p := r.DiskPull; p != nil {
			row("longest wait, disk pulled", "%s; the resync took %s", seconds(p.OutageMS), seconds(p.ResyncMS))
		}
		if d := r.OutputDelayMS.Verified; d != (Delay{}) {
			row("protection delays an answer", "by %.1f ms (median) on these %s hosts", d.Median, hostKind(r.KVM))
		}
	})
}

// figures are the result for engineers.
func (r Result) figures() string {
	return table(func(row func(name, format string, args ...any)) {
		row("failover: until suspicion", "%s", list(r.DetectionMS, milliseconds))
		row("  until the arbiter is won", "%s", list(r.ClaimMS, milliseconds))
		row("  until live", "%s", list(r.LiveMS, milliseconds))
		row("state transfers", "%s", list(r.SeedMS, milliseconds))
		row("  the VM paused for", "%s", list(r.PauseMS, milliseconds))
		row("  bytes per used memory", "%s", list(r.SeedPerUsed, func(v float64) string { return fmt.Sprintf("%.2f", v) }))
		row("round trip of the link", "%s", roundTrip(r.LinkMS, r.EchoMS))
		row("output delay, verified", "%s", delay(r.OutputDelayMS.Verified, r.OutputDelayRoundTrips.Verified, r.OutputDelayEchoes.Verified))
		if c := r.Checkpoints; c != nil {
			row("a request", "%s", r.RequestMS.text())
			row("under load", "%.0f requests and %.0f bytes of log a second", r.RequestsPerSecond, r.LogBytesPerSecond)
			row("checkpoints", "%d with %d pages; the VM paused for each: %s", c.Count, c.Pages, Delay{c.PauseMedianMS, c.PauseP99MS}.text())
		} else {
			r.lockstepFigures(row)
		}
		row("the VM's file system", "%s", r.Fsck)
		row("time", "%.0f s", r.Seconds)
	})
}

func (r Result) lockstepFigures(row func(name, format string, args ...any)) {
	row("output delay, received", "%s", delay(r.OutputDelayMS.Received, r.OutputDelayRoundTrips.Received, r.OutputDelayEchoes.Received))
	row("a request", "%s", r.RequestMS.text())
	row("  its way in the hosts", "%s", way(r.Way))
	if r.TicksPerSecondIdle > 0 {
		row("idle", "%.2f exits and %.1f bytes of log a tick (%.1f of them resyncs), %.0f bytes a second",
			r.ExitsPerTick, r.LogBytesPerTickIdle, r.ResyncBytesPerTickIdle, r.LogBytesPerSecondIdle)
	}
	if r.RequestsPerSecond > 0 {
		row("under load", "%.0f requests a second; %.1f exits and %.0f bytes of log a request, %.0f bytes a second; lag %.1f ms",
			r.RequestsPerSecond, r.ExitsPerRequest, r.LogBytesPerRequest, r.LogBytesPerSecond, r.LagMS)
	}
	row("resyncs, divergences", "%d, %d", r.Resyncs, r.Divergences)
}

func milliseconds(ms float64) string { return fmt.Sprintf("%.0f ms", ms) }
func seconds(ms float64) string      { return fmt.Sprintf("%.1f s", ms/1e3) }

func list(figures []float64, show func(float64) string) string {
	if len(figures) == 0 {
		return noSamples
	}
	parts := make([]string, len(figures))
	for i, v := range figures {
		parts[i] = show(v)
	}
	return strings.Join(parts, ", ")
}

func roundTrip(linkMS, echoMS float64) string {
	if linkMS == 0 || echoMS == 0 {
		return noSamples
	}
	return fmt.Sprintf("%.2f ms, %.2f ms from program to program", linkMS, echoMS)
}

func (d Delay) text() string { return delay(d, Delay{}, Delay{}) }

// way shows each step of a request's way with its share of the whole.
func way(y api.Way) string {
	steps := []struct {
		name string
		ms   float64
	}{{"guest", y.GuestMS}, {"log", y.LogMS}, {"other host", y.AwayMS}, {"volume", y.VolumeMS}, {"out", y.OutMS}}
	whole := 0.0
	for _, x := range steps {
		whole += x.ms
	}
	if whole == 0 {
		return noSamples
	}
	var parts []string
	for _, x := range steps {
		text := fmt.Sprintf("%s %.1f ms (%.0f %%)", x.name, x.ms, 100*x.ms/whole)
		if x.name == "other host" {
			text += fmt.Sprintf(", which executes the log in %.1f ms", y.ExecutedMS)
		}
		parts = append(parts, text)
	}
	return strings.Join(parts, "; ")
}

// delay shows a delay in ms, in round trips of the link and in those from program to program, which may be unknown.
func delay(ms, trips, echoes Delay) string {
	if ms == (Delay{}) {
		return noSamples
	}
	show := func(ms, trips, echoes float64) string {
		if trips == 0 || echoes == 0 {
			return fmt.Sprintf("%.1f ms", ms)
		}
		return fmt.Sprintf("%.1f ms (%.1f round trips, %.1f from program to program)", ms, trips, echoes)
	}
	return "median " + show(ms.Median, trips.Median, echoes.Median) + ", p99 " + show(ms.P99, trips.P99, echoes.P99)
}

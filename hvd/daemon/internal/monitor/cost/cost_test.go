package cost

import (
	"encoding/json"
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/history"
)

func TestOf(t *testing.T) {
	type facts struct {
		api.VM
		*api.AddedDelay
		history.Sample
	}
	for name, c := range map[string]struct {
		change func(f *facts)
		parts  string   // or the note
		advice []string // how each begins
	}{
		"well":        {func(*facts) {}, "0.05 0.10 0.10", nil},
		"unprotected": {func(f *facts) { f.Protected = false }, "db is unprotected", nil},
		"idle":        {func(f *facts) { f.Samples = 0 }, "db has sent nothing", nil},
		"slow guest":  {func(f *facts) { f.Counters.Way.GuestMS = 50 }, "0.05 0.10 0.10", nil},
		"slow link":   {func(f *facts) { f.MedianMS, f.EchoMS = 5.1, 5 }, "0.05 5.00 0.05", []string{"Check the direct cable"}},
		"no echo yet": {func(f *facts) { f.EchoMS, f.LinkMS = 0, 0.15 }, "0.05 0.15 0.05", nil},
		"late echoes": {func(f *facts) { f.EchoMS = 9 }, "0.05 0.20 0.00", nil},
		"detour":      {func(f *facts) { f.Path = api.PathManagement }, "0.05 0.10 0.10", []string{"Reconnect"}},
		"execution":   {func(f *facts) { f.MedianMS = 3 }, "0.05 0.10 2.85", []string{"Set the output"}},
		"received":    {func(f *facts) { f.MedianMS, f.Output = 3, "received" }, "0.05 0.10 2.85", nil},
		"busy secondary": {
			func(f *facts) { f.MedianMS, f.Throttled = 3, 2 }, "0.05 0.10 2.85",
			[]string{"Take load off host b", "Set the output"},
		},
		"checkpoints": {
			func(f *facts) { f.Checkpoints, f.MedianMS, f.LogMS, f.Throttled = &api.Checkpoints{}, 5.1, 2, 2 }, "2.00 0.10 3.00",
			[]string{"Use a faster direct cable, or", "Answers wait 2.0 ms for the next checkpoint"},
		},
		"full cable": {
			func(f *facts) { f.MedianMS, f.Output, f.Values[history.Log] = 3, "received", 100e6 }, "0.05 0.10 2.85",
			[]string{"Use a faster direct cable"},
		},
		"resyncs":      {func(f *facts) { f.P99MS, f.Resyncs = 20, 50 }, "0.05 0.10 0.10", []string{"The guest computes"}},
		"busy primary": {func(f *facts) { f.MedianMS, f.LogMS = 2.2, 2 }, "2.00 0.10 0.10", []string{"Move VMs off"}},
		"slow array first": {
			func(f *facts) { f.MedianMS, f.VolumeMedianMS = 3, 8 }, "0.05 0.10 2.85",
			[]string{"Give the storage array", "Set the output"},
		},
		"nonsense": {
			func(f *facts) { f.MedianMS, f.P99MS, f.LogMS, f.EchoMS = math.NaN(), math.Inf(1), 1e300, -1 },
			"0.00 0.00 0.00", nil,
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := facts{
				VM:         api.VM{Name: "db", Live: true, Protected: true, Output: "verified", Path: api.PathDirect, EchoMS: 0.1},
				AddedDelay: &api.AddedDelay{Samples: 100, MedianMS: 0.25, P99MS: 0.4, LogMS: 0.05},
			}
			c.change(&f)
			f.Counters.Added = *f.AddedDelay
			got := Of(f.VM, f.Sample, "b")
			parts, sum := got.Note, 0.0
			for _, p := range got.Parts {
				parts, sum = parts+fmt.Sprintf("%.2f ", p.MS), sum+p.MS
			}
			text, err := json.Marshal(got)
			if err != nil || strings.Contains(string(text), "null") || !strings.HasPrefix(parts, c.parts) ||
				math.Abs(sum-got.MedianMS) > 1e-9 || got.P99MS < got.MedianMS || len(got.Advice) != len(c.advice) {
				t.Fatalf("%s, %v", text, err)
			}
			for i, want := range c.advice {
				if !strings.HasPrefix(got.Advice[i], want) {
					t.Errorf("advice %d: %s", i, got.Advice[i])
				}
			}
		})
	}
}

// Package cost computes the delay that protection adds to a VM, and suggests how to reduce it.
//
// # Place
//
// Pure. Package monitor calls it on the host that runs the VM; hvd/vm measures the delay.
//
// # What counts
//
// The delay runs from when the guest sends a packet until the secondary has acknowledged the log up
// to it. It excludes the guest's own time and its wait for the volume, which every guest has.
package cost

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/history"
)

const (
	// worthMS is the least gain that advice is given for.
	worthMS = 0.2
	// slowTripMS is more than a round trip over a direct cable takes, and slowFlushMS more than a
	// flush into a battery-backed cache.
	slowTripMS, slowFlushMS = 1, 2
	// busyLog is a log rate, in bytes a second, that fills half of a cable of 1 Gbit/s.
	busyLog = 60e6
	// maxMS bounds what a VM's process may claim: an hour.
	maxMS = 3600e3
)

// None is a cost without figures.
func None(format string, args ...any) api.Cost {
	return api.Cost{Note: fmt.Sprintf(format, args...), Parts: []api.CostPart{}, Advice: []string{}}
}

// Of returns the cost of a VM that runs on this host. load is its latest sample, or zero.
func Of(v api.VM, load history.Sample, secondary string) api.Cost {
	a := v.Counters.Added
	switch {
	case !v.Protected:
		return None("%s is unprotected, so its answers don't wait for a secondary", v.Name)
	case a.Samples <= 0:
		return None("%s has sent nothing in the last minute", v.Name)
	}
	median := within(a.MedianMS, maxMS)
	log := within(a.LogMS, median)
	network := within(cmp.Or(v.EchoMS, v.LinkMS), median-log)
	send, work := "The primary sends the log", "The secondary executes the log"
	if v.Checkpoints != nil {
		send, work = "The primary takes and sends a checkpoint", "The secondary receives and applies it"
	} else if v.Output == "received" {
		work = "The secondary receives the log"
	}
	c := api.Cost{
		Samples: a.Samples, MedianMS: median, P99MS: max(median, within(a.P99MS, maxMS)),
		VolumeMedianMS: within(a.VolumeMedianMS, maxMS), VolumeP99MS: within(a.VolumeP99MS, maxMS),
		Parts: []api.CostPart{
			{Name: api.CostLog, Label: send, MS: log},
			{Name: api.CostNetwork, Label: "Round trip between the hosts", MS: network},
			{Name: api.CostSecondary, Label: work, MS: median - log - network},
		},
	}
	c.Advice = advise(v, c, load, secondary)
	return c
}

// within brings x between 0 and most. A VM's process isn't trusted.
func within(x, most float64) float64 {
	if !(x > 0) {
		return 0
	}
	return min(x, most)
}

// advise lists the remedies that apply, by the time that each might save.
func advise(v api.VM, c api.Cost, load history.Sample, secondary string) []string {
	type remedy struct {
		ms   float64
		text string
	}
	var found []remedy
	add := func(applies bool, ms float64, format string, args ...any) {
		if applies && ms >= worthMS {
			found = append(found, remedy{ms, fmt.Sprintf(format, args...)})
		}
	}
	log, network, there := c.Parts[0].MS, c.Parts[1].MS, c.Parts[2].MS
	detour, tail := v.Path == api.PathManagement, c.P99MS-c.MedianMS
	add(detour, max(network, worthMS),
		"Reconnect the direct cable: the log takes the management network, with a round trip of %.1f ms.",
		network)
	add(!detour && network >= slowTripMS, network,
		"Check the direct cable: a round trip takes %.1f ms. Connect the hosts without a switch, "+
			"and see whether either has a processor to spare.", network)
	add(load.Values[history.Log] >= busyLog, there,
		"Use a faster direct cable if this one has 1 Gbit/s: this VM's log takes %.0f Mbit/s.",
		load.Values[history.Log]*8/1e6)
	lockstep := v.Checkpoints == nil
	add(!lockstep && load.Throttled > 0, max(there, tail),
		"Use a faster direct cable, or take load off host %s: the guest is slowed down, "+
			"as it changes its memory faster than checkpoints get there.", secondary)
	add(lockstep && load.Throttled > 0, max(there, tail),
		"Take load off host %s, or give it a processor as fast as the primary's: "+
			"the guest is slowed down so that its secondary keeps up.", secondary)
	add(lockstep && v.Output != "received", there,
		"Set the output level to received (duet vm set %s output=received, while it is stopped): "+
			"it saves up to %.1f ms. If the secondary then can't follow the log in a failover, "+
			"the guest reboots.", v.Name, there)
	add(load.Resyncs >= 1, tail,
		"The guest computes without exits, which takes resyncs (%.0f a second) and delays some answers. "+
			"Processors that count branches exactly avoid them: see \"locator\" in duet host check.", load.Resyncs)
	add(lockstep && log >= slowTripMS, log,
		"Move VMs off this VM's primary host (duet vm switchover): it takes %.1f ms to send the log.", log)
	add(!lockstep && log >= slowTripMS, log,
		"Answers wait %.1f ms for the next checkpoint, and longer the more memory the guest changes. "+
			"If one processor is enough, try lockstep (duet vm set %s cpus=1 protection=lockstep, while it is stopped).", log, v.Name)
	add(c.VolumeMedianMS >= slowFlushMS, c.VolumeMedianMS,
		"Give the storage array a battery-backed write cache or SSDs: answers wait %.1f ms for its flush, "+
			"with or without protection.", c.VolumeMedianMS)
	slices.SortStableFunc(found, func(a, b remedy) int { return cmp.Compare(b.ms, a.ms) })
	advice := []string{}
	for _, r := range found {
		advice = append(advice, r.text)
	}
	return advice
}

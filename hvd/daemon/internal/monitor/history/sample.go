package history

import (
	"math"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

// maxGap is the longest time between two readings that a sample is made of.
const maxGap = time.Minute

// Reading is a VM as its process reported it at some time.
type Reading struct {
	At time.Time
	VM api.VM
}

// Sample is a VM's load between two readings.
type Sample struct {
	From, To int64 // Unix time
	Values   Values
	// Per second: resyncs, and times that the guest was slowed down for its secondary.
	Resyncs, Throttled float64
}

// Between returns the load between two readings of a VM. There is none unless it ran here all the
// time, with the same counters, and the clock didn't jump.
func Between(before, now Reading) (x Sample, ok bool) {
	a, b := before.VM.Counters, now.VM.Counters
	x.From, x.To = before.At.Unix(), now.At.Unix()
	seconds := now.At.Sub(before.At).Seconds() // by the monotonic clock
	jumped := math.Abs(float64(x.To-x.From)-seconds) > 2
	if !before.VM.Live || !now.VM.Live || seconds <= 0 || seconds > maxGap.Seconds() || jumped ||
		b.Exits < a.Exits {
		return Sample{}, false
	}
	rate := func(before, now uint64) float64 {
		if now < before {
			return math.NaN()
		}
		return float64(now-before) / seconds
	}
	x.Values = Values{
		CPU:       min(100*float64(max(1, now.VM.CPUs)), (b.GuestThreadMS-a.GuestThreadMS)/10/seconds),
		DiskRead:  rate(a.DiskReadBytes, b.DiskReadBytes),
		DiskWrite: rate(a.DiskWriteBytes, b.DiskWriteBytes),
		NetIn:     rate(a.NetInBytes, b.NetInBytes),
		NetOut:    rate(a.NetOutBytes, b.NetOutBytes),
		Lag:       math.NaN(), Log: math.NaN(), DelayMedian: math.NaN(), DelayP99: math.NaN(),
	}
	if now.VM.Protected || now.VM.Replicated {
		x.Values[Lag], x.Values[Log] = now.VM.LagMS, rate(a.LogBytes, b.LogBytes)
		x.Resyncs, x.Throttled = rate(a.Resyncs, b.Resyncs), rate(a.Throttled, b.Throttled)
		if b.Added.Samples > 0 {
			x.Values[DelayMedian], x.Values[DelayP99] = b.Added.MedianMS, b.Added.P99MS
		}
	}
	return x, true
}

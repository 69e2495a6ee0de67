// Package speed measures the link to the partner and the volume, for "duet host test".
//
// # Place
//
// Package storage runs it for /v1/host/speed, over the host-to-host session and the daemon's own
// iSCSI session. It changes no VM's data.
package speed

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

const (
	// length is how long each figure is measured.
	length   = 2 * time.Second
	maxTries = 100_000
	// burst is how many bytes are sent per round trip, and piece how many are read at once.
	burst, piece = 8 << 20, 1 << 20
	// firstBurst is small, so that a slow link doesn't take long. Later bursts double in size.
	firstBurst = 256 << 10
)

// Meter measures with the given clock.
type Meter struct{ Now func() time.Time }

type Partner interface {
	// Echo sends that many bytes as a state transfer would, and returns once they have arrived.
	Echo(ctx context.Context, bytes int) error
}

type Volume interface {
	// Size is in bytes.
	Size() uint64
	// ReadAt reads at a multiple of 4,096 bytes.
	ReadAt(ctx context.Context, p []byte, at uint64) error
	// Touch writes an unused block and flushes it.
	Touch(ctx context.Context) error
}

// repeat calls try for length, and returns the times that the calls took, the shortest first.
func (m Meter) repeat(try func(n int) error) (took []time.Duration, sum time.Duration, err error) {
	for err == nil && sum < length && len(took) < maxTries {
		begun := m.Now()
		err = try(len(took))
		d := max(m.Now().Sub(begun), 1)
		took, sum = append(took, d), sum+d
	}
	slices.Sort(took)
	return took, sum, err
}

// delay formats the median and the maximum of sorted durations.
func delay(took []time.Duration) string {
	return fmt.Sprintf("%.2f ms (at most %.2f)", took[len(took)/2].Seconds()*1000, took[len(took)-1].Seconds()*1000)
}

// Link measures round-trip time and throughput. way names the path, such as "the cable".
func (m Meter) Link(ctx context.Context, p Partner, way string) api.Finding {
	trips, _, err := m.repeat(func(int) error { return p.Echo(ctx, 0) })
	if err != nil {
		return Unmeasured(api.TestLink, err)
	}
	sent := 0
	_, sum, err := m.repeat(func(int) error {
		size := min(max(sent, firstBurst), burst)
		sent += size
		return p.Echo(ctx, size)
	})
	if err != nil {
		return Unmeasured(api.TestLink, err)
	}
	return api.Finding{What: api.TestLink, Grade: api.Fine, Line: fmt.Sprintf(
		"over %s: %.1f Mbit/s, or %.1f s for each GiB of a guest's memory; a round trip takes %s",
		way, float64(sent)*8/1e6/sum.Seconds(), sum.Seconds()*(1<<30)/float64(sent), delay(trips))}
}

// Volume measures sequential reads, scattered reads, and small flushed writes.
func (m Meter) Volume(ctx context.Context, v Volume) api.Finding {
	const small, stride = 4096, 1_000_003 // a prime, so that no block is read twice soon
	p := make([]byte, piece)
	var errs [3]error
	var row, reads, writes []time.Duration
	var sum time.Duration
	row, sum, errs[0] = m.repeat(func(n int) error { return v.ReadAt(ctx, p, uint64(n)%(v.Size()/piece)*piece) })
	reads, _, errs[1] = m.repeat(func(n int) error { return v.ReadAt(ctx, p[:small], uint64(n)*stride%(v.Size()/small)*small) })
	writes, _, errs[2] = m.repeat(func(int) error { return v.Touch(ctx) })
	if err := errors.Join(errs[:]...); err != nil {
		return Unmeasured(api.TestVolume, err)
	}
	return api.Finding{What: api.TestVolume, Grade: api.Fine, Line: fmt.Sprintf(
		"reads %.1f MB/s; a read of 4 KiB takes %s, a write with its flush %s", float64(len(row))*piece/1e6/sum.Seconds(), delay(reads), delay(writes))}
}

// Unmeasured is the finding of a part that isn't there, or has failed.
func Unmeasured(part string, why error) api.Finding {
	return api.Finding{What: part, Grade: api.Missing, Line: "not measured: " + api.OneLine(why.Error())}
}

// Package speed measures how fast a host's link to its partner and its volume are, for "duet host test". No byte of a VM changes by it.
//
// # Place
//
// hvd/daemon serves it as /v1/host/speed. The link is hvd/daemon/internal/partner/link's, and the volume is reached by the daemon's own session.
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
	// Each figure is measured for so long, and by one try at least.
	length = 2 * time.Second
	// maxTries bounds the tries of one figure.
	maxTries = 100_000
	// burst is how much is sent before the partner has to answer, and piece how much is read at once, in bytes.
	burst, piece = 8 << 20, 1 << 20
	// firstBurst is what shows whether a link is fast enough for whole bursts, in bytes.
	firstBurst = 256 << 10
)

// Meter measures by a clock.
type Meter struct{ Now func() time.Time }

// Partner is the other host.
type Partner interface {
	// Echo sends so many bytes, as a state transfer does, and returns when the partner has them all.
	Echo(ctx context.Context, bytes int) error
}

// Volume is the shared volume.
type Volume interface {
	// Size is in bytes.
	Size() uint64
	// ReadAt reads at a multiple of 4,096 bytes.
	ReadAt(ctx context.Context, p []byte, at uint64) error
	// Touch writes one block that holds nothing, and has the target keep it.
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

// delay says how long tries took.
func delay(took []time.Duration) string {
	return fmt.Sprintf("%.2f ms (at most %.2f)", took[len(took)/2].Seconds()*1000, took[len(took)-1].Seconds()*1000)
}

// Link measures the round trip to the partner, and what a state transfer can send. way names the path, as in "the cable".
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

// Volume measures reads in a row, reads all over the volume, and small writes that the target has to keep.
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

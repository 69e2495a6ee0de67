package vm

import (
	"math"
	"time"
)

// SeedProgress is how far a state transfer is.
type SeedProgress struct {
	// Percent never falls. The first round takes it to 90, and the later ones to 99.
	Percent float64
	// Left is an estimate, or 0 while there is none. In the first round it leaves out the later
	// ones, since the pages that the guest writes meanwhile are counted only at its end.
	Left time.Duration
}

// ProgressSink is a Sink that is told the progress after each batch of pages.
type ProgressSink interface{ Progress(SeedProgress) }

const (
	firstRoundPercent, lastPercent = 90, 99
	// rateMemory is the time over which the rate is averaged. It changes with the pages' content,
	// and when another transfer begins or ends.
	rateMemory = 20 * time.Second
	// rateWarmUp is how long buffers may take pages faster than the link does.
	rateWarmUp = time.Second
)

// meter estimates the progress of a state transfer. It is pure.
type meter struct {
	percent, goal  float64 // now, and when nothing is ahead
	ahead          int     // pages
	at             time.Duration
	pages, seconds float64 // sent and passed lately
}

// expect takes a new estimate of the pages ahead, at the end of a round.
func (m *meter) expect(pages int) { m.ahead, m.goal = pages, lastPercent }

// sent counts pages; now is the time since the transfer began.
func (m *meter) sent(pages int, now time.Duration) SeedProgress {
	m.percent += (m.goal - m.percent) * float64(pages) / float64(max(1, pages, m.ahead))
	m.ahead = max(1, m.ahead-pages)
	step := (now - m.at).Seconds()
	kept := math.Exp(-step / rateMemory.Seconds())
	m.at, m.pages, m.seconds = now, kept*m.pages+float64(pages), kept*m.seconds+step
	if now < rateWarmUp {
		return SeedProgress{Percent: m.percent}
	}
	left := float64(m.ahead) * m.seconds / m.pages
	return SeedProgress{m.percent, time.Duration(left * float64(time.Second))}
}

// metered is a Sink with a meter before it.
type metered struct {
	Sink
	meter
	begun time.Time
}

func newMetered(sink Sink, firstRound int) *metered {
	return &metered{sink, meter{goal: firstRoundPercent, ahead: firstRound}, time.Now()}
}

// Pages implements Sink.
func (m *metered) Pages(pages []int, page func(int) []byte) error {
	err := m.Sink.Pages(pages, page)
	if to, ok := m.Sink.(ProgressSink); ok && err == nil {
		to.Progress(m.sent(len(pages), time.Since(m.begun)))
	}
	return err
}

package checkpoint

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// The model is PostgreSQL with 4 vCPUs on real servers. Its page counts were measured by
// image/bench. Its times, in µs, are assumptions.
const (
	modelCPUs       = 4
	modelStatements = 5   // of a transaction; each has a response
	modelWork       = 500 // of the guest for a transaction
	modelTrip       = 150 // to a client and back
	modelCommit     = 300 // a write and a flush of the volume
	modelStop       = 60  // to stop and start the vCPUs
	modelLink       = 130 // until a checkpoint is acknowledged
	modelPerAnswer  = 15  // to send the changes of one statement

	basePages, pagesPerClient = 160, 118
)

type modelClient struct {
	arrives     float64 // when its next statement does; negative while one is under way
	left, begun float64 // the statement's remaining work; the start of the transaction
	done        int     // statements
	last        int     // the checkpoint that its last statement came before
}

func (c *modelClient) commits() bool { return c.done%modelStatements == 0 }

// servers plays a load. The product's Primary.Due decides when a checkpoint is taken.
type servers struct {
	think   float64 // of a client between two transactions
	perPage float64 // to compare a page on one thread; 0: the VM is unprotected

	random                          *rand.Rand
	primary                         *Primary
	all, running, answered, shipped []*modelClient
	paused, acked, durable, flushed float64 // when each of these ends
	waited                          float64
	checkpoints, transactions       int
}

func modelTime(us float64) time.Time { return time.Unix(0, int64(us*1000)) }

// play returns the transactions a second, and the time of one in ms.
func (m servers) play(clients int) (rate, each float64) {
	const step, length = 5.0, 1e6
	m.random, m.primary = rand.New(rand.NewPCG(1, 1)), NewPrimary(modelTime(0), time.Second)
	for range clients {
		m.all = append(m.all, &modelClient{arrives: m.random.Float64() * (m.think + 1000), last: -patience})
	}
	for now := 0.0; now < length; now += step {
		m.receive(now)
		if now < m.paused {
			continue
		}
		for _, c := range m.running[:min(modelCPUs, len(m.running))] {
			if c.left -= step; c.left <= 0 {
				c.done++
				c.last, m.answered = m.checkpoints, append(m.answered, c)
			}
		}
		m.running = slices.DeleteFunc(m.running, func(c *modelClient) bool { return c.left <= 0 })
		if m.perPage == 0 {
			m.release(m.answered, now)
			m.answered = nil
		} else if len(m.answered) > 0 && m.shipped == nil {
			m.checkpoint(now)
		}
	}
	return float64(m.transactions) / length * 1e6, m.waited / float64(m.transactions) / 1000
}

// receive takes the statements and the acknowledgement that have arrived.
func (m *servers) receive(now float64) {
	for _, c := range m.all {
		if c.arrives < 0 || c.arrives > now {
			continue
		}
		if c.commits() {
			c.begun = c.arrives
		}
		c.arrives, c.left = -1, modelWork/modelStatements*(0.5+m.random.Float64())
		m.running = append(m.running, c)
		m.primary.Fed(modelTime(now))
	}
	if m.shipped != nil && now >= m.acked {
		m.primary.Acked(modelTime(now), uint64(m.checkpoints))
		m.release(m.shipped, now)
		m.shipped = nil
	}
}

// release sends responses. A commit shares a flush that has yet to begin.
func (m *servers) release(list []*modelClient, now float64) {
	for _, c := range list {
		if c.commits() && now > m.flushed {
			m.flushed = max(now, m.durable)
			m.durable = m.flushed + modelCommit
		}
		c.arrives = max(now, m.durable) + modelTrip
		if c.commits() {
			m.waited += c.arrives - c.begun
			m.transactions++
			c.arrives += m.think * m.random.ExpFloat64()
		}
	}
}

// checkpoint takes one if it is due.
func (m *servers) checkpoint(now float64) {
	if now < m.durable {
		m.primary.Fed(modelTime(now))
	}
	m.primary.Want()
	if m.primary.Due(0, len(m.running) == 0).After(modelTime(now)) {
		return
	}
	pages := float64(basePages)
	for _, c := range m.all {
		if m.checkpoints-c.last < patience {
			pages += pagesPerClient
		}
	}
	comparing := pages * m.perPage
	if pages >= worthThreads {
		comparing /= 3 // four threads share the memory's bandwidth
	}
	m.paused = now + modelStop + comparing
	m.acked = m.paused + modelLink + modelPerAnswer*float64(len(m.answered))
	m.checkpoints++
	m.primary.Take(&Checkpoint{}, Pause{From: modelTime(now), Until: modelTime(m.paused)})
	m.primary.Packed(uint64(m.checkpoints))
	m.shipped, m.answered = m.answered, nil
}

// BenchmarkAtSizeServers reports the protected rate over the unprotected one, and the delay that
// checkpoints add to a transaction. Counted instructions leave out that all vCPUs and clients wait
// for each pause together.
func BenchmarkAtSizeServers(b *testing.B) {
	for _, load := range []struct {
		name    string
		clients int
		think   float64
	}{{"1 client", 1, 0}, {"32 clients", 32, 0}, {"32 clients at 500 a second", 32, 62000}} {
		alone, before := servers{think: load.think}.play(load.clients)
		for _, perPage := range []time.Duration{500, 1000} {
			b.Run(load.name+", "+perPage.String()+" a page", func(b *testing.B) {
				rate, each := servers{think: load.think, perPage: float64(perPage) / 1000}.play(load.clients)
				b.ReportMetric(rate/alone, "ratio")
				b.ReportMetric(each-before, "ms-added")
			})
		}
	}
}

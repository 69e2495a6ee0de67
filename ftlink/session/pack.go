package session

import (
	"runtime"
	"time"

	"github.com/duet-ft/duet/ftlink/wire"
)

// packAhead is how many chunks at the head of the queue the packers look at.
const packAhead = 16

// maxPackers leaves a core to the guest where there are more than two.
var maxPackers = min(max(2, runtime.NumCPU()-1), wire.MaxPackers)

// packs says whether frames wait to be packed before the writer takes them.
func (c *Conn) packs() bool { return c.leg != nil && (c.packing || c.leg.path == Management) }

// claim returns the next chunk to be packed, or nil. Until it is packed it stays in the queue,
// so that a change of leg finds it in its place.
func (c *Conn) claim() *chunk {
	if c.packs() {
		for _, k := range c.out[:min(len(c.out), packAhead)] {
			if k.traits&packable != 0 && !k.claimed {
				k.claimed = true
				return k
			}
		}
	}
	return nil
}

// startPackers gives the chunks that wait to as many packers as may run.
func (c *Conn) startPackers() {
	for ; c.packers < maxPackers; c.packers++ {
		k := c.claim()
		if k == nil {
			return
		}
		go c.packFrom(k)
	}
}

// packFrom packs k, and then other chunks for as long as there are any.
func (c *Conn) packFrom(k *chunk) {
	for k != nil {
		p := c.pack(k)
		c.mu.Lock()
		k.b, p.b, k.log = p.b, k.b, nil
		k.traits, k.claimed = k.traits&^packable, false
		p.free()
		c.work.Signal()
		if k = c.claim(); k == nil {
			c.packers--
		}
		c.mu.Unlock()
	}
}

// meter measures a leg's periods for its governor.
type meter struct {
	governor
	period
	begun  time.Time
	before sendTimes // at begun
}

// wrote counts a write, and says at the end of a period whether to pack in the next one.
func (m *meter) wrote(b *batched, plain, sent uint64) (pack, decided bool) {
	m.plain, m.sent = m.plain+plain, m.sent+sent
	now := time.Now()
	if m.length = now.Sub(m.begun); m.length < governEvery {
		return false, false
	}
	t := b.times()
	peerFull := t.peerFull - m.before.peerFull
	m.writing, m.busy = t.writing-m.before.writing-peerFull, t.busy-m.before.busy-peerFull
	pack = m.next(m.period, maxPackers)
	m.period, m.begun, m.before = period{}, now, t
	return pack, true
}

package alert

import (
	"cmp"
	"encoding/json"
	"time"
)

const (
	// silence is how long a host waits for its partner's report before it sends by itself.
	silence = 20 * time.Second
	// warmUp is the same after a start, when the link has yet to come up.
	warmUp = time.Minute
	// maxEntries bounds the entries of one report, in bytes of JSON.
	maxEntries = 20 << 10
)

// Report is what a host sends to its partner after each status and each delivery.
type Report struct {
	// Life identifies the sender's daemon run, and To the receiver's. To is 0 if the sender gets no
	// reports, and therefore delivers alerts on its own.
	Life uint64 `json:"life"`
	To   uint64 `json:"to,omitempty"`
	// Entries are those that the receiver lacks. More means that they didn't all fit.
	Entries []Entry `json:"entries,omitempty"`
	More    bool    `json:"more,omitempty"`
	// By channel: whether the sender has it configured, whether it is delivering, and the turn.
	Has     [Channels]bool   `json:"has"`
	Sending [Channels]bool   `json:"sending"`
	Turn    [Channels]uint64 `json:"turn"`
}

// version holds the fields of an entry that a merge compares.
type version struct {
	phase uint32
	by    string
	sent  [Channels]Delivery
}

func (e Entry) version() version { return version{e.Phase, e.By, e.Sent} }

// partner is what a host knows of the other one.
type partner struct {
	ownLife, life uint64
	until         time.Duration      // when the partner starts to count as silent, on Core.clock
	knows         map[string]version // the entries that its current run has acknowledged
	// synced means that the partner observes the turns, and this host knows all its deliveries.
	synced       bool
	has, sending [Channels]bool
}

func newPartner(ownLife uint64) partner {
	return partner{ownLife: ownLife, until: warmUp, knows: map[string]version{}}
}

func (c *Core) alone() bool { return c.status.Host.Peer == "" || c.clock >= c.partner.until }

// Report returns the next report for the partner.
func (c *Core) Report() Report {
	r := Report{Life: c.partner.ownLife}
	if !c.alone() {
		r.To = c.partner.life
	}
	for ch, o := range c.outlets {
		r.Has[ch], r.Sending[ch], r.Turn[ch] = o.configured, o.sending != nil, o.turn
	}
	room := maxEntries
	for key, e := range c.ledger {
		if r.To == 0 || c.partner.knows[key] == e.version() {
			continue
		}
		b, _ := json.Marshal(e) // a time beyond the year 9999 fails here, and in the call
		if room -= len(b) + 1; room < 0 {
			r.More = true
			break
		}
		r.Entries = append(r.Entries, e)
	}
	return r
}

// Acknowledged records that the partner has received a report.
func (c *Core) Acknowledged(r Report) {
	if r.To != c.partner.life {
		return
	}
	for _, e := range r.Entries {
		c.partner.knows[e.Key] = e.version()
	}
}

// Hear merges the partner's report.
func (c *Core) Hear(r Report) {
	p := &c.partner
	if r.Life != p.life {
		p.life, p.knows = r.Life, map[string]version{}
	}
	p.until, p.synced, p.has, p.sending = c.clock+silence, r.To == p.ownLife && !r.More, r.Has, r.Sending
	for _, e := range r.Entries { // even older ones, as the partner may have pruned its ledger
		p.knows[e.Key] = e.version()
	}
	c.merge(r.Entries)
	for ch := range c.outlets {
		c.outlets[ch].turn = max(c.outlets[ch].turn, r.Turn[ch])
	}
}

// merge gives the same ledger in whatever order entries come.
func (c *Core) merge(entries []Entry) {
	for _, theirs := range entries {
		if theirs.active() != (theirs.Until == nil) { // from a damaged file
			continue
		}
		own := c.ledger[theirs.Key]
		next := own
		if cmp.Or(cmp.Compare(theirs.Phase, own.Phase), cmp.Compare(own.By, theirs.By)) > 0 {
			next = theirs
		}
		for ch, d := range theirs.Sent {
			next.Sent[ch] = own.Sent[ch]
			if cmp.Or(cmp.Compare(d.At, own.Sent[ch].At), cmp.Compare(d.Phase, own.Sent[ch].Phase)) > 0 {
				next.Sent[ch] = d
			}
		}
		if next.version() != own.version() {
			c.put(next)
		}
		if next.Phase != own.Phase { // the timers were about an earlier phase
			delete(c.watches, next.Key)
		}
	}
	c.prune()
}

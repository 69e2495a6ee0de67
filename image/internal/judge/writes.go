package judge

import (
	"slices"
	"time"
)

// Each client increments a counter of its own, which the guest keeps on its disk.
type client struct {
	span
	asked time.Time // when it began to wait; zero: it doesn't
	boot  string    // of the guest that answered last
	reset bool      // its connection has broken since
}

// span is what a counter may be: requests without an answer may have been executed.
type span struct{ least, most int }

// Ask notes that a client sends an increment.
func (j *Judge) Ask(now time.Time, n int) {
	j.clients[n].most++
	j.clients[n].asked = now
}

// Answer takes the counter's new value, and the boot ID of the guest that has acknowledged it.
func (j *Judge) Answer(now time.Time, n, value int, boot string) {
	c := &j.clients[n]
	j.answerAfterPutBack(c.asked, boot)
	j.writes = append(j.writes, write{n, value, c.asked, now})
	switch {
	case value <= c.least || value > c.most:
		j.broken(1, "the counter of client %d is %d, and must be %d to %d", n, value, c.least+1, c.most)
	case c.reset && boot == c.boot:
		j.broken(3, "the connection of client %d broke, although the guest hasn't restarted", n)
	case j.safe && boot != j.boot:
		j.broken(3, "the VM was called protected, and has restarted")
	case j.unlisted != "":
		j.broken(8, "%s", j.unlisted)
	case j.killed && c.asked.After(j.harmed.Add(time.Second/2)): // so the dying host hasn't answered
		j.killed = false
		j.Counts.Kills++
	}
	if j.Counts.Writes++; boot != j.boot {
		j.Counts.Boots++
	}
	j.boot, j.served, j.proven, j.excused = boot, now, later(j.proven, c.asked), false
	*c = client{span: span{value, value}, boot: boot}
}

// Reset notes that a client's connection has broken.
func (j *Judge) Reset(n int) { j.clients[n].reset, j.clients[n].asked = true, time.Time{} }

// Damaged takes an error by which the guest says to a client that its memory or disk is wrong.
func (j *Judge) Damaged(n int, reply string) {
	switch {
	case j.back.to != nil && j.back.boot == j.boot: // this is the guest that has lost writes
		j.answerAfterPutBack(j.clients[n].asked, j.boot)
	case j.reading:
		j.EndRead(false)
	default:
		j.broken(1, "the guest says %q", reply)
	}
	j.clients[n].asked = time.Time{}
}

// Differ takes a difference between the disks of a mirror that calls itself whole.
func (j *Judge) Differ(err error) { j.broken(1, "%v", err) }

// turn is the first answer of a host after one of its partner.
type turn struct {
	host int
	at   time.Time
}

// No VM moves maxTurns times within turnsWithin.
const maxTurns, turnsWithin = 6, 5 * time.Second

// Probe notes that the guest has answered at a host's own port. One answer of each host proves
// nothing, since a frame may wait at the secondary until it takes over.
func (j *Judge) Probe(sent, now time.Time, host int) {
	j.Counts.Probes++
	j.turns = slices.DeleteFunc(j.turns, func(t turn) bool { return now.Sub(t.at) > turnsWithin })
	if n := len(j.turns); n == 0 || j.turns[n-1].host != host && sent.After(j.turns[n-1].at) {
		j.turns = append(j.turns, turn{host, now})
	}
	if len(j.turns) >= maxTurns {
		j.broken(1, "both hosts serve")
	}
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

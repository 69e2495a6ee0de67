package judge

import (
	"slices"
	"time"
)

// Copy is what the counters may be in a snapshot, a backup or an image of the storage.
type Copy []span

// write is an increment that was acknowledged.
type write struct {
	client, value   int
	asked, answered time.Time
}

// BeginCopy is called before a copy is asked for.
func (j *Judge) BeginCopy() (c Copy) {
	for _, client := range j.clients {
		c = append(c, client.span)
	}
	j.writes = nil
	return c
}

// EndCopy is called when it is complete.
func (j *Judge) EndCopy(c Copy) {
	for n := range c {
		c[n].most = j.clients[n].most
	}
}

// Holds takes the counters that were read from the newest copy. They must be those of one moment
// while it was made: it has no write that was sent after one that it lacks was acknowledged.
func (j *Judge) Holds(c Copy, values []int) {
	j.Counts.Copies++
	for n, value := range values {
		if value < c[n].least || value > c[n].most {
			j.broken(6, "counter %d of a copy is %d, and must be %d to %d", n, value, c[n].least, c[n].most)
		}
		c[n] = span{value, value}
	}
	missing := slices.IndexFunc(j.writes, func(w write) bool { return w.value > values[w.client] })
	if missing < 0 {
		return
	}
	for _, w := range j.writes {
		if first := j.writes[missing]; w.value <= values[w.client] && w.asked.After(first.answered) {
			j.broken(6, "a copy has write %d of counter %d, and lacks the earlier write %d of counter %d", w.value, w.client, first.value, first.client)
		}
	}
}

// Revert notes that the owner has returned the stopped VM to a copy. Unless sure, the owner wasn't
// told whether that has succeeded.
func (j *Judge) Revert(c Copy, sure bool) {
	for n, to := range c {
		if now := j.clients[n].span; !sure {
			to = span{min(to.least, now.least), max(to.most, now.most)}
		}
		j.clients[n].span = to
	}
}

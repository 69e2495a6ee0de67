package judge

import (
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

// QuietFor is how long a guest may run on a volume that was put back without a broken connection.
// It is also how long a host may take to notice that the volume is in order again.
const QuietFor = 10 * time.Second

// back is a volume that lacks writes which the guest has acknowledged.
type back struct {
	to    Copy
	boot  string    // of that guest
	until time.Time // from when on it must not answer
	quiet bool
	said  bool // a host has reported the loss
	open  bool // the owner hasn't decided yet
}

// Outdates reports whether the guest has acknowledged a write that a copy certainly lacks.
func (j *Judge) Outdates(c Copy) bool {
	for n, client := range j.clients {
		if client.least > c[n].most && client.boot == j.boot {
			return true
		}
	}
	return false
}

// PutBack notes that the volume has become a copy that the running guest outdates. It is called
// while no host has the volume. With quiet, their connections to it don't break.
func (j *Judge) PutBack(now time.Time, c Copy, quiet bool) {
	j.back = back{to: c, boot: j.boot, until: now, quiet: quiet, open: true}
	if quiet {
		j.back.until = now.Add(QuietFor)
	}
	j.protected, j.safe, j.killed = false, false, false
	j.Counts.PutBacks++
}

// Said takes Duet's word that data is lost, from another source than the status.
func (j *Judge) Said() { j.back.said = true }

// Reported reports whether Duet has said that the volume lacks data.
func (j *Judge) Reported() bool { return j.back.said }

// Agree notes that the owner gives up what Duet has called lost. Without that, nothing may be lost.
func (j *Judge) Agree(now time.Time) {
	if j.back.said {
		j.Revert(j.back.to, !j.back.quiet)
	}
	j.BringBack(now)
}

// BringBack notes that the volume has all data again.
func (j *Judge) BringBack(now time.Time) {
	j.back.open, j.decided = false, now
	j.changed, j.due = now, now
}

func (j *Judge) answerAfterPutBack(asked time.Time, boot string) {
	switch b := j.back; {
	case b.to == nil || !asked.After(b.until):
	case boot == b.boot:
		j.broken(5, "the guest runs on a disk that lacks what it has acknowledged")
	case b.open:
		j.broken(5, "the guest has booted from an older disk, and the owner hasn't agreed")
	}
}

func (j *Judge) outdatedStatus(asked time.Time, host int, s api.Status) {
	alarm := s.Outdated != nil
	j.back.said = j.back.said || alarm && j.back.open
	if alarm && !j.back.open && !j.alarmed[host] && asked.Sub(j.decided) > QuietFor {
		j.broken(5, "host %s raises a false alarm: %s", s.Host.Name, s.Outdated.Text)
	}
	j.alarmed[host] = alarm
}

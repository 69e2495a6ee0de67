package judge

import (
	"fmt"
	"slices"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/volume"
)

// CleanWithin is how long a healthy pair may take to end its jobs, and to clean up after them.
const CleanWithin = 3 * time.Minute

// ending is the first report of a job's end.
type ending struct{ state, by string }

// Job takes what a host or the CLI says of a job.
func (j *Judge) Job(by string, job api.Job) {
	switch first, known := j.jobs[job.ID]; {
	case job.State == api.JobRunning:
	case !known:
		j.jobs[job.ID] = ending{job.State, by}
		j.Counts.Jobs++
	case first.state != job.State:
		j.broken(4, "%s job %s is %s for %s, and %s for %s", job.Kind, job.ID, first.state, first.by, job.State, by)
	}
}

// Disturb notes an action that is no fault, and may make a job fail, such as a switchover.
func (j *Judge) Disturb(now time.Time) { j.calm, j.stirred = time.Time{}, now }

// Outcome takes the end of a command that the owner began at that time.
func (j *Judge) Outcome(begun time.Time, command string, ok bool) {
	if j.calm.IsZero() || j.calm.After(begun) {
		return
	}
	if j.Counts.Undisturbed++; !ok {
		j.broken(4, "%s has failed on a healthy pair", command)
	}
}

// Inventory is what a pair has once all faults are repaired.
type Inventory struct {
	Pending  []string // what the owner still waits for
	Jobs     [2][]api.Job
	Contents volume.Contents
}

// Clean reports whether all work has ended without leftovers, and the VM is protected again.
func (j *Judge) Clean(now time.Time, has Inventory) bool {
	var left string
	switch {
	case len(has.Pending) > 0:
		left = fmt.Sprintf("the owner waits for %q", has.Pending)
	case slices.ContainsFunc(has.Jobs[0], func(job api.Job) bool { return job.State == api.JobRunning }):
		left = fmt.Sprintf("a job runs: %+v", has.Jobs[0])
	case !slices.EqualFunc(has.Jobs[0], has.Jobs[1], func(a, b api.Job) bool { return a.ID == b.ID && a.State == b.State }):
		left = fmt.Sprintf("the hosts list different jobs: %+v", has.Jobs)
	case len(has.Contents.Drafts) > 0 || len(has.Contents.VMs) != 1:
		left = fmt.Sprintf("the volume has %d VMs, and space reserved for %+v", len(has.Contents.VMs), has.Contents.Drafts)
	case j.views[0].DiskWork != nil || j.views[1].DiskWork != nil:
		left = "the VM's disks are locked"
	case !j.protected:
		left = fmt.Sprintf("the VM isn't protected: %q, %q", j.views[0].Line, j.views[1].Line)
	}
	if left != "" && now.Sub(j.changed) > CleanWithin {
		j.broken(4, "%v after the last repair, %s", CleanWithin, left)
	}
	return left == ""
}

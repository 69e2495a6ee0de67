package jobs

import (
	"context"
	"maps"
	"net/http"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
	"github.com/duet-ft/duet/hvd/volume"
)

// wayFor is how long this host zeroes no disks of a VM after GiveWay.
const wayFor = 5 * time.Second

// ErrGaveWay ends or refuses the automatic zeroing of disks, in favour of a user's change.
var ErrGaveWay = api.Refusef(http.StatusConflict, api.ReasonGaveWay, "it gave way to another change, and starts again if it is still needed")

// Lock adds a job that holds its VM's lock, and ends any zeroing that is in its way. The caller
// must then call Do, or End if it refuses the job, which is then never listed.
func (t *Table) Lock(ctx context.Context, s Spec) (*Job, error) {
	for {
		j, rival, err := t.add(context.WithoutCancel(ctx), s)
		if rival == nil || rival.Kind != api.JobZero || s.Kind == api.JobZero {
			return j, err
		}
		Stop(ErrGaveWay, rival)
	}
}

// Holder returns the job that has a VM's lock, or nil.
func (t *Table) Holder(vm string) *Job {
	if list := t.Running(func(s Spec) bool { return s.VM == vm && s.Lock != "" }); len(list) > 0 {
		return list[0]
	}
	return nil
}

// GiveWay ends the zeroing of a VM's disks for a while, so that the partner can change them.
func (t *Table) GiveWay(vm string) error {
	t.mu.Lock()
	maps.DeleteFunc(t.ways, func(_ string, until time.Time) bool { return time.Now().After(until) })
	if len(t.ways) >= volume.MaxVMs { // No real partner asks for more VMs than a pair can have.
		t.mu.Unlock()
		return api.Errorf(http.StatusServiceUnavailable, "too much is under way; try again")
	}
	t.ways[vm] = time.Now().Add(wayFor)
	t.mu.Unlock()
	if j := t.Holder(vm); j != nil && j.Kind != api.JobZero {
		return j.busy()
	} else if j != nil {
		Stop(ErrGaveWay, j)
	}
	return nil
}

// DiskWork returns what the job is doing to its VM's disks.
func (j *Job) DiskWork() api.DiskWork {
	d := j.Describe()
	return api.DiskWork{Disk: j.Target, Doing: j.Lock, Percent: 100 * float64(d.DoneBytes) / float64(max(1, d.TotalBytes))}
}

// busy returns the error for a request that this job blocks.
func (j *Job) busy() error {
	if j.Lock == "" {
		return api.Refusef(http.StatusConflict, api.ReasonDisksBusy,
			"VM %s: its %s job is under way; wait for its end, or cancel it: duet job cancel %s", j.VM, j.Kind, j.Describe().ID)
	}
	line, _ := status.Work(j.VM, j.DiskWork())
	return api.Refusef(http.StatusConflict, api.ReasonDisksBusy, "VM %s: %s; wait for its end", j.VM, line)
}

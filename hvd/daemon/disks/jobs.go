package disks

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/define"
	"github.com/duet-ft/duet/hvd/daemon/status"
	"github.com/duet-ft/duet/hvd/daemon/storage"
	"github.com/duet-ft/duet/hvd/volume"
)

// What a job does. Zeroing is begun by the daemon itself and gives way to anything that a person asks for.
const (
	zeroing   = status.Zeroing
	growing   = status.Growing
	importing = status.Importing
	exporting = status.Exporting
	copying   = status.Copying
	changing  = status.Changing
	reading   = status.Reading
	replacing = status.Replacing
)

// wayFor is how long this host zeroes no disks of a VM after GiveWay, so that a user of the partner can change them.
const wayFor = 5 * time.Second

// job is what this host does to a stopped VM's disks, while it holds the VM. A VM has one at a time.
type job struct {
	what   string
	disk   string // empty: not one disk's
	cancel context.CancelFunc
	abort  context.CancelCauseFunc // only of a job that holds its VM
	done   chan struct{}
	err    error // once done
	at, of atomic.Int64
}

// progress notes how far the job is.
func (j *job) progress(done, total int64) {
	j.at.Store(done)
	j.of.Store(total)
}

func (j *job) percent() float64 {
	return 100 * float64(j.at.Load()) / float64(max(1, j.of.Load()))
}

// work is what the job does, for other hosts and people.
func (j *job) work() *api.DiskWork {
	return &api.DiskWork{Disk: j.disk, Doing: j.what, Percent: j.percent()}
}

// describe says what a job does, for a line.
func (j *job) describe(vm string) string {
	line, _ := status.Work(vm, *j.work())
	return line
}

// finish waits for a job that ends with the request.
func (j *job) finish(ctx context.Context) error {
	defer context.AfterFunc(ctx, j.cancel)()
	<-j.done
	if j.err != nil {
		return storage.Refusal(j.err)
	}
	return nil
}

// table has the jobs of all VMs, and what is known of other hosts' jobs.
type table struct {
	mu     sync.Mutex
	all    map[string]*job      // by the VM's name
	failed map[string]error     // why a disk's last job failed, by "VM disk"
	held   map[string]bool      // VMs that another keeper held at the last look
	ways   map[string]time.Time // until when VMs are left to the partner, see GiveWay
	drafts map[string]*drafting // by their IDs
	// growsHere are the disks that this host grows, and growsThere the partner's, in percent.
	growsHere  map[diskOf]*job
	growsThere map[diskOf]float64
	wg         sync.WaitGroup
	closed     bool
	life       context.Context // ends when the table is closed
	end        context.CancelFunc
}

func newTable() *table {
	life, end := context.WithCancel(context.Background())
	return &table{
		all: map[string]*job{}, failed: map[string]error{}, held: map[string]bool{}, ways: map[string]time.Time{},
		drafts: map[string]*drafting{}, growsHere: map[diskOf]*job{}, life: life, end: end,
	}
}

// Work is what keeps a VM from being started because of its disks, as far as this host knows; nil: nothing.
func (s *table) Work(def volume.Definition) *api.DiskWork {
	s.mu.Lock()
	defer s.mu.Unlock()
	w := api.DiskWork{}
	for _, k := range def.Disks {
		if k.State != "" {
			w.Disk, w.State = k.Name, k.State
			break
		}
	}
	switch j := s.all[def.Name]; {
	case j != nil:
		now := *j.work()
		now.State = w.State
		return &now
	case s.held[def.Name]:
		w.Doing = changing
	case w.State == "":
		return nil
	}
	return &w
}

// describe adds to a disk what is done to it, or went wrong.
func (s *table) describe(vm string, disk *api.Disk) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if percent, ok := s.growsThere[diskOf{vm, disk.Name}]; ok {
		disk.Doing, disk.Percent = growing, percent
	}
	if j := cmp.Or(s.growsHere[diskOf{vm, disk.Name}], s.all[vm]); j != nil && j.disk == disk.Name {
		disk.Doing, disk.Percent = j.what, j.percent()
	}
	if err := s.failed[vm+" "+disk.Name]; err != nil && disk.State != "ready" { // else the other host has done it since
		disk.Error = api.OneLine(err.Error())
	}
}

// hold notes whether another keeper holds a VM.
func (s *table) hold(vm string, yes bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if yes {
		s.held[vm] = true
	} else {
		delete(s.held, vm)
	}
}

// jobOf returns a VM's job, or nil.
func (s *table) jobOf(vm string) *job {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.all[vm]
}

// enter makes j the VM's job. Zeroing is ended first, if something else is to be done; another job is an error. Zeroing of a VM that is
// left to the partner fails with define.ErrHeld.
func (s *table) enter(vm string, j *job) error {
	for {
		s.mu.Lock()
		old := s.all[vm]
		switch {
		case s.closed:
			s.mu.Unlock()
			return errEnding
		case j.what == zeroing && time.Now().Before(s.ways[vm]):
			s.mu.Unlock()
			return define.ErrHeld
		case old == nil:
			s.all[vm] = j
			delete(s.failed, vm+" "+j.disk)
			s.wg.Add(1)
			s.mu.Unlock()
			return nil
		}
		s.mu.Unlock()
		if old.what != zeroing || j.what == zeroing {
			return api.Refusef(http.StatusConflict, api.ReasonDisksBusy, "VM %s: %s; wait for its end", vm, old.describe(vm))
		}
		old.cancel()
		<-old.done
	}
}

// maxFailed is how many failures are remembered.
const maxFailed = 1024

// leave ends a job.
func (s *table) leave(vm string, j *job, err error) {
	s.mu.Lock()
	if err != nil && j.what != changing && len(s.failed) < maxFailed && !errors.Is(err, context.Canceled) {
		s.failed[vm+" "+j.disk] = err
	}
	delete(s.all, vm)
	s.mu.Unlock()
	j.err = err
	j.cancel()
	close(j.done)
	s.wg.Done()
}

// Cancel ends all jobs and waits for them; with final, there are no more.
func (s *table) Cancel(final bool) {
	s.mu.Lock()
	s.closed = s.closed || final
	var list []*job
	for _, j := range s.all {
		if j.what == changing && !final { // short, and perhaps the one that asks
			continue
		}
		j.cancel()
		list = append(list, j)
	}
	s.mu.Unlock()
	s.revokeDrafts()
	for _, j := range list {
		<-j.done
	}
	if final {
		s.end()
		s.wg.Wait()
	}
}

// promptly is how long a request waits for its job's end before it says that it is under way.
const promptly = 3 * time.Second

// await waits for a job, or until it has run for so long that it is told to be under way.
func (j *job) await(ctx context.Context, limit time.Duration) error {
	t := time.NewTimer(limit)
	defer t.Stop()
	select {
	case <-j.done:
		return j.err
	case <-t.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// GiveWay ends what this host does by itself to a VM's disks, and begins nothing for a while: a user of the partner changes them.
func (s *table) GiveWay(vm string) error {
	s.mu.Lock()
	j := s.all[vm]
	if j != nil && j.what != zeroing {
		s.mu.Unlock()
		return api.Refusef(http.StatusConflict, api.ReasonDisksBusy, "VM %s: %s; wait for its end", vm, j.describe(vm))
	}
	now := time.Now()
	maps.DeleteFunc(s.ways, func(_ string, until time.Time) bool { return now.After(until) })
	if len(s.ways) >= volume.MaxVMs { // no partner means so many
		s.mu.Unlock()
		return api.Errorf(http.StatusServiceUnavailable, "too much is under way; try again")
	}
	s.ways[vm] = now.Add(wayFor)
	s.mu.Unlock()
	if j != nil {
		j.cancel()
		<-j.done
	}
	return nil
}

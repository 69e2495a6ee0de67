package mirror

import (
	"container/list"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/internal/localdisk"
	"github.com/duet-ft/duet/hvd/internal/mirror/core"
)

const (
	// queueDepth is how many reads and writes a disk gets at a time.
	queueDepth = 32
	// probeOffset is a block that holds nothing.
	probeOffset = core.MapOffset / 2
)

var (
	errDead = errors.New("it can't be read at all")
	errWeak = errors.New("an earlier read of it was slow")
)

// disk is an open disk with its node, for which it is the core.Env.
type disk struct {
	*twin
	p     *process
	node  *core.Node
	slots chan struct{}
	jobs  sync.WaitGroup

	// These are guarded by p.mu.
	device   string
	filling  *filling    // nil without a replacement
	flushes  []*core.Job // that wait for the next flush
	flushing bool
	pending  int   // jobs, and the probe
	requests int64 // jobs so far
	meter    meter
	written  int64 // bytes
	sluggish bool  // it was dropped for its speed, and no probe has been quick since
	zeroed   int64 // see growth

	mu      sync.Mutex
	running list.List // of *request, the oldest first
}

// request is a job that the disk is working on.
type request struct {
	job     *core.Job
	began   time.Time
	late    bool // this read has taken so long that its slot is free again
	givenUp bool // the node has been told that this read has failed
}

func reads(j *core.Job) bool { return j.Kind == core.Read || j.Kind == core.Sum }

// extent is a job's range of the data.
func extent(j *core.Job) core.Extent { return core.Extent{Off: j.Off - core.StoreOffset, Len: j.Len} }

// Start implements core.Env.
func (d *disk) Start(j *core.Job) {
	now := time.Now()
	d.pending++
	d.requests++
	d.meter.add(now, reads(j), j.Len, 1)
	switch {
	case reads(j) && d.p.weak.refuses(extent(j), j.Optional, now):
		j.Slow = true
		d.jobs.Go(func() { d.p.do(func(*core.Node) { d.finish(j, errWeak) }) })
	case reads(j):
		d.jobs.Go(func() { d.read(j) })
	case j.Kind != core.Flush:
		d.jobs.Go(func() {
			d.slots <- struct{}{}
			err := d.write(j)
			<-d.slots
			d.done(err, j)
		})
	default:
		if d.flushes = append(d.flushes, j); !d.flushing {
			d.flushing = true
			d.jobs.Go(d.flush)
		}
	}
}

// flush runs one flush at a time, for all that have waited. Of two at once only one might report
// an error, and the other one's success must not be seen before it.
func (d *disk) flush() {
	for {
		d.p.mu.Lock()
		jobs := d.flushes
		d.flushes, d.flushing = nil, len(jobs) > 0
		d.p.mu.Unlock()
		if len(jobs) == 0 {
			return
		}
		d.done(d.write(jobs[0]), jobs...)
	}
}

// timed calls do, and lets lag and giveUpReads see that meanwhile.
func (d *disk) timed(j *core.Job, do func() error) (request, error) {
	c := &request{job: j, began: time.Now()}
	d.mu.Lock()
	e := d.running.PushBack(c)
	d.mu.Unlock()
	err := do()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.running.Remove(e)
	return *c, err
}

func (d *disk) write(j *core.Job) error {
	_, err := d.timed(j, func() (err error) {
		switch {
		case j.Kind == core.Flush:
			return d.Flush()
		case j.Kind == core.Zero:
			return d.Zero(j.Off, j.Len)
		case j.Durable:
			return d.WriteDurably(j.Data, j.Off)
		}
		_, err = d.WriteAt(j.Data, j.Off)
		return err
	})
	return err
}

func (d *disk) read(j *core.Job) {
	d.slots <- struct{}{}
	data := make([]byte, j.Len)
	c, err := d.timed(j, func() error {
		_, err := d.ReadAt(data, j.Off)
		return err
	})
	if !c.late {
		<-d.slots
	}
	took := time.Since(c.began)
	if err != nil {
		if _, noHeader := localdisk.ReadHeader(d); noHeader != nil { // so this is no bad block
			err = fmt.Errorf("%w: %w", errDead, err)
		}
	}
	if !c.givenUp && err == nil {
		j.Data = data
		if j.Kind == core.Sum {
			j.Sums = core.Usual.Sums(j.Key, data)
		}
	}
	d.p.do(func(*core.Node) {
		d.noteError(j, err)
		if c.late && err != nil { // The node doesn't count the repairs of weak ranges.
			d.p.repaired[0]++
		}
		if c.givenUp {
			return
		}
		if err == nil {
			d.p.weak = d.p.weak.without(extent(j))
		} else if took > lagsAfter {
			d.p.weak = d.p.weak.add(weak{extent(j), time.Now().Add(weakRest * took)})
		}
		d.finish(j, err)
	})
}

// giveUpReads has the partner answer the optional reads that have taken longer than limit. Their
// slots are free again, so that writes show whether the whole disk hangs. A scrub's run is waited
// for: it delays no VM, and a rewrite would destroy a copy that nobody has compared. p.mu is held.
func (d *disk) giveUpReads(limit time.Duration) {
	var jobs []*core.Job
	mirrored := d.node.View().Role.Mirrored()
	d.mu.Lock()
	for e := d.running.Front(); e != nil && d.age(e) > limit; e = e.Next() {
		c := e.Value.(*request)
		if !c.job.Optional || c.late {
			continue
		}
		c.late = true
		<-d.slots
		if scrubsRun := mirrored && c.job.Kind == core.Sum && c.job.Len > core.Usual.Block; !scrubsRun {
			c.givenUp, jobs = true, append(jobs, c.job)
		}
	}
	d.mu.Unlock()
	for _, j := range jobs {
		d.p.say(fmt.Sprintf("disk %s takes over %v to read %d bytes at %d", d.device, limit.Round(time.Millisecond), j.Len, j.Off))
		j.Slow, d.p.weak = true, d.p.weak.add(weak{Extent: extent(j)})
		d.finish(j, errWeak)
	}
}

// done takes the result of a write, or of the flush for several jobs.
func (d *disk) done(err error, jobs ...*core.Job) {
	d.p.do(func(*core.Node) {
		d.noteError(jobs[0], err)
		for _, j := range jobs {
			if err == nil && j.Kind != core.Flush {
				d.written += j.Len
				d.p.weak = d.p.weak.without(extent(j))
			}
			d.finish(j, err)
		}
	})
}

// noteError takes what the disk has answered. p.mu is held, as for finish.
func (d *disk) noteError(j *core.Job, err error) {
	if err == nil {
		return
	}
	d.p.errors++
	switch {
	case d.node.View().Faulty:
	case errors.Is(err, errDead):
		d.p.noteFault(err.Error())
		d.node.Fail()
	case reads(j):
		d.p.say(fmt.Sprintf("disk %s can't read %d bytes at %d: %v", d.device, j.Len, j.Off, err))
	default:
		d.p.noteFault("a write or flush has failed: " + err.Error())
	}
}

func (d *disk) finish(j *core.Job, err error) {
	d.pending--
	d.meter.add(time.Now(), reads(j), j.Len, -1)
	d.node.Done(j, err == nil)
}

// age is how long the disk has been working on a job, while this process was awake.
func (d *disk) age(e *list.Element) time.Duration {
	return min(time.Since(e.Value.(*request).began), d.p.since(&d.p.awake))
}

// lag returns the ages of the oldest read, and of the oldest write or flush.
func (d *disk) lag() (read, write time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for e := d.running.Back(); e != nil; e = e.Prev() {
		if reads(e.Value.(*request).job) {
			read = d.age(e)
		} else {
			write = d.age(e)
		}
	}
	return read, write
}

// probe times one write of a sluggish disk, so that it doesn't slow the VMs again to find out that
// it still is. A failure shows when the disk is opened again. p.mu is held.
func (d *disk) probe() {
	d.pending++
	d.jobs.Go(func() {
		began := time.Now()
		err := d.WriteDurably(make([]byte, core.HeaderBlock), probeOffset)
		slow := err == nil && time.Since(began) > dropFloor/2
		d.p.do(func(*core.Node) { d.pending, d.sluggish = d.pending-1, slow })
	})
}

// Send implements core.Env. The node's requests bound what is under way.
func (d *disk) Send(m core.Message) {
	if s := d.p.stream.Load(); s != nil {
		s.send(m.AppendHead(make([]byte, 0, 32)), m.Data)
	}
}

// HangUp implements core.Env.
func (d *disk) HangUp() { d.p.hangUp(errHungUp) }

// Answer implements core.Env.
func (d *disk) Answer(r *core.Request) { close(r.Caller.(chan struct{})) }

// Serve implements core.Env.
func (d *disk) Serve(on bool) {
	if on {
		d.p.startService()
	} else {
		d.p.stopService()
	}
}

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

// queueDepth is how many reads and writes a disk gets at a time.
const queueDepth = 32

var errDead = errors.New("it can't be read at all")

// disk is an open disk with its node, for which it is the core.Env.
type disk struct {
	localdisk.Disk
	p      *process
	device string
	node   *core.Node
	slots  chan struct{}
	jobs   sync.WaitGroup

	// These are guarded by p.mu.
	flushes  []*core.Job // that wait for the next flush
	flushing bool
	pending  int // jobs

	mu      sync.Mutex
	running list.List // when each system call under way began, the oldest first
}

// Start implements core.Env.
func (d *disk) Start(j *core.Job) {
	d.pending++
	if j.Kind != core.Flush {
		d.jobs.Go(func() {
			d.slots <- struct{}{}
			err := d.execute(j)
			<-d.slots
			if j.Kind == core.Sum && err == nil {
				j.Sums = core.Usual.Sums(j.Key, j.Data)
			}
			d.done(err, j)
		})
		return
	}
	if d.flushes = append(d.flushes, j); !d.flushing {
		d.flushing = true
		d.jobs.Go(d.flush)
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
		d.done(d.execute(jobs[0]), jobs...)
	}
}

func (d *disk) execute(j *core.Job) (err error) {
	d.mu.Lock()
	e := d.running.PushBack(time.Now())
	d.mu.Unlock()
	switch {
	case j.Kind == core.Flush:
		err = d.Flush()
	case j.Kind == core.Zero:
		err = d.Zero(j.Off, j.Len)
	case j.Durable:
		err = d.WriteDurably(j.Data, j.Off)
	case j.Kind == core.Write:
		_, err = d.WriteAt(j.Data, j.Off)
	default:
		j.Data = make([]byte, j.Len)
		if _, err = d.ReadAt(j.Data, j.Off); err != nil {
			if _, noHeader := readHeader(d); noHeader != nil { // so this is no bad block
				err = fmt.Errorf("%w: %w", errDead, err)
			}
		}
	}
	d.mu.Lock()
	d.running.Remove(e)
	d.mu.Unlock()
	return err
}

func (d *disk) done(err error, jobs ...*core.Job) {
	d.p.do(func(*core.Node) {
		switch j := jobs[0]; {
		case err == nil || d.node.View().Faulty:
		case errors.Is(err, errDead):
			d.p.noteFault(err.Error())
			d.node.Fail()
		case j.Kind == core.Read || j.Kind == core.Sum:
			d.p.say(fmt.Sprintf("disk %s can't read %d bytes at %d: %v", d.device, j.Len, j.Off, err))
		default:
			d.p.noteFault("a write or flush has failed: " + err.Error())
		}
		for _, j := range jobs {
			d.pending--
			d.node.Done(j, err == nil)
		}
	})
}

// lag is how long the disk has been working on its oldest job, while this process was awake.
func (d *disk) lag() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	if e := d.running.Front(); e != nil {
		return min(time.Since(e.Value.(time.Time)), d.p.since(&d.p.awake))
	}
	return 0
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

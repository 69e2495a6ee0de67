// Package writebehind writes to a disk on a goroutine of its own, so that no program waits for the disk when it has something to keep.
//
// # Place
//
// hvd/daemon/internal/recordfile keeps events and the audit log by it, and appliance/logs/ring the
// lines of logs. Both hold what isn't written yet. It imports nothing of ours.
//
//	         Wake, or it is due          ok
//	waiting -------------------> Write ------> waiting
//	                               | error: Report, once until a Write succeeds
//	                               +---------> waiting; the caller's Due says how long, usually RetryEvery
package writebehind

import (
	"math"
	"sync/atomic"
	"time"
)

const (
	// RetryEvery is a good pause after the disk has failed.
	RetryEvery = 30 * time.Second
	// Never is what Due returns while there is nothing to write.
	Never time.Duration = math.MaxInt64

	// closeLimit bounds how long Close waits for the disk.
	closeLimit = 2 * time.Second
)

// Work is what a Writer does. All functions are called on the writer's goroutine, and may not call Close.
type Work struct {
	// Begin is called before anything else; it may be nil.
	Begin func()
	// Due says how long what there is to write may wait. It is asked again after each Wake and each Write.
	Due func() time.Duration
	// Write writes what there is, and says whether there was anything. Due must be above 0 afterwards, unless there is more.
	Write func() (wrote bool, err error)
	// Report is told why Write fails, once until it works again, which is told by nil.
	Report func(error)
	// Failing says that a failure of the disk has been reported before the writer starts.
	Failing bool
}

// Writer is a goroutine that writes. Its methods may be called concurrently.
type Writer struct {
	wake    chan struct{}
	done    chan struct{}
	closing atomic.Bool
}

// Start starts a writer. It ends by Close.
func Start(k Work) *Writer {
	w := &Writer{wake: make(chan struct{}, 1), done: make(chan struct{})}
	go w.run(k)
	return w
}

// Wake has the writer ask anew how long it may wait. It returns at once.
func (w *Writer) Wake() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// Close has what there is written, due or not, and ends the writer. A disk that is stuck is left behind after 2 seconds.
func (w *Writer) Close() {
	w.closing.Store(true)
	w.Wake()
	limit := time.NewTimer(closeLimit)
	defer limit.Stop()
	select {
	case <-w.done:
	case <-limit.C:
	}
}

// Done is closed when the writer has ended. After Close that takes as long as the disk does.
func (w *Writer) Done() <-chan struct{} { return w.done }

func (w *Writer) run(k Work) {
	defer close(w.done)
	if k.Begin != nil {
		k.Begin()
	}
	for failing := k.Failing; ; {
		closing := w.wait(k.Due)
		if wrote, err := k.Write(); wrote && (err != nil) != failing {
			failing = err != nil
			k.Report(err)
		}
		if closing {
			return
		}
	}
}

// wait returns when it is time to write, or to end.
func (w *Writer) wait(due func() time.Duration) (closing bool) {
	for {
		closing = w.closing.Load()
		left := due()
		if closing || left <= 0 {
			return closing
		}
		t := time.NewTimer(left)
		select {
		case <-t.C:
		case <-w.wake:
		}
		t.Stop()
	}
}

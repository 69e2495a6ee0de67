package sim

import (
	"iter"
	"time"
)

// thread runs code of a process that waits for the volume now and then, as a goroutine
// of hvd/vmproc does: anything may happen between its steps.
type thread struct {
	p      *process
	do     func(*thread)
	resume func() (struct{}, bool)
	wait   func(struct{}) bool
	done   func(error) // ends a wait
	err    error       // with which it ended
}

// worldEnds is the panic that ends a thread which still waits when its world is over.
type worldEnds struct{}

// start has a thread run until it waits. One that has ended is used again: a new one's
// stack has to grow first.
func (p *process) start(do func(*thread)) {
	t := p.w.idle.get(p.w.initThread)
	t.p, t.do = p, do
	t.resume()
}

func (w *World) initThread(t *thread) {
	t.done = func(err error) {
		t.err = err
		t.resume()
	}
	next, stop := iter.Pull(func(wait func(struct{}) bool) {
		defer func() {
			if why := recover(); why != nil && why != (worldEnds{}) {
				panic(why)
			}
		}()
		t.wait = wait
		for more := true; more; more = wait(struct{}{}) {
			t.do(t)
			w.idle.put(t)
		}
	})
	t.resume = next
	w.threads = append(w.threads, stop)
}

// await begins something that ends with a call of done, and waits for that.
func (t *thread) await(begin func(done func(error))) error {
	begin(t.done)
	if !t.wait(struct{}{}) {
		panic(worldEnds{})
	}
	return t.err
}

// sleep lets time pass.
func (t *thread) sleep(d time.Duration) {
	_ = t.await(func(done func(error)) { t.p.after(d, func() { done(nil) }) })
}

package main

import (
	"context"
	"errors"
	"log"
	"net/http"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

// daemon is what a test asks of this host's; *api.Client.
type daemon interface {
	Host(ctx context.Context) (api.Host, error)
	Admit(ctx context.Context, action string) (api.Admission, error)
	Speed(ctx context.Context, part string) (api.Finding, error)
}

// tester makes one test at a time.
type tester struct {
	host daemon
	// hardware tests processor and memory for so long, and tells what hvd/selftest prints.
	hardware  func(ctx context.Context, length time.Duration, tell func(api.Finding)) error
	root      string        // has /proc and /sys
	lookEvery time.Duration // whether a VM has arrived

	mu     sync.Mutex
	test   api.HostTest
	cancel context.CancelCauseFunc // nil: there was no test yet
	over   chan struct{}
}

var errStopped = errors.New(api.HostTestStopped)

func (t *tester) state() api.HostTest {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.test
	s.Results = append([]api.Finding{}, s.Results...) // none is [], not null
	return s
}

// begin starts a test, unless the daemon's admission policy refuses it or one is under way.
func (t *tester) begin(ctx context.Context, seconds int) *api.Error {
	var answer api.Admission
	h, err := t.host.Host(ctx)
	if err == nil {
		answer, err = t.host.Admit(ctx, api.ActionTestHost)
	}
	if err != nil {
		return api.Errorf(http.StatusServiceUnavailable, "the host's daemon doesn't answer: %v", err)
	}
	if refusal := answer.Refusal(); refusal != nil {
		return refusal
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.test.Running() {
		return api.Refusef(http.StatusConflict, api.ReasonBusy, "a test is under way: duet host test show follows it")
	}
	now := time.Now().UTC()
	t.test = api.HostTest{Seconds: seconds, Began: &now, Computer: computer(t.root, h.Version), Devices: devices(t.root)}
	ctx, t.cancel = context.WithCancelCause(context.WithoutCancel(ctx))
	t.over = make(chan struct{})
	go t.run(ctx, t.cancel, time.Duration(seconds)*time.Second, t.over)
	return nil
}

// end breaks a test off, and waits until it is over.
func (t *tester) end(why error) {
	t.mu.Lock()
	cancel, over := t.cancel, t.over
	t.mu.Unlock()
	if cancel != nil {
		cancel(why)
		<-over
	}
}

func (t *tester) run(ctx context.Context, cancel context.CancelCauseFunc, length time.Duration, over chan<- struct{}) {
	defer close(over)
	defer cancel(nil)
	log.Printf("a test of %v begins", length)
	go t.yield(ctx, cancel)
	for _, part := range []string{api.TestLink, api.TestVolume} {
		t.note(api.Finding{What: part})
		f, err := t.host.Speed(ctx, part)
		if err != nil {
			f = api.Finding{What: part, Grade: api.Missing, Line: "not measured: " + api.OneLine(err.Error())}
		}
		if ctx.Err() == nil {
			t.note(f)
		}
	}
	err := t.hardware(ctx, length, t.note)
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now().UTC()
	if t.test.Ended, t.test.Doing = &now, ""; err != nil {
		t.test.Error = api.OneLine(err.Error())
		log.Printf("the test has ended early: %s", t.test.Error)
	}
}

// yield ends the test when the policy no longer allows it, because a VM has come to this host.
func (t *tester) yield(ctx context.Context, cancel context.CancelCauseFunc) {
	for look := time.Tick(t.lookEvery); ; {
		select {
		case <-ctx.Done():
			return
		case <-look:
		}
		// After an error the next round asks again.
		if answer, _ := t.host.Admit(ctx, api.ActionContinueTest); answer.Err() != nil {
			cancel(answer.Err())
		}
	}
}

// note takes a result, or without a grade the part that has begun. The log has both, in case the host doesn't survive the test.
func (t *tester) note(f api.Finding) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if f.Grade == "" {
		t.test.Doing = f.What
		log.Printf("%s begins", f.What)
		return
	}
	t.test.Results = append(t.test.Results, f)
	log.Printf("%s: %s: %s", f.What, f.Grade, api.OneLine(f.Line))
}

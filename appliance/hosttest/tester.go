package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/http"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

// daemon is what a test asks of this host's; *api.Client.
type daemon interface {
	Host(ctx context.Context) (api.Host, error)
	VMs(ctx context.Context) ([]api.VM, error)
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

// vmHere names a VM that this host runs or follows, or is empty. It fails if it finds none, but a VM's process doesn't answer.
func (t *tester) vmHere(ctx context.Context) (string, error) {
	list, err := t.host.VMs(ctx)
	for _, v := range list {
		switch v.Here() {
		case api.HereCopy, api.HereGuest:
			return v.Name, nil
		case api.HereUnknown: // the test's own load can cause that
			err = fmt.Errorf("the process of VM %s doesn't answer; try again in a moment", v.Name)
		}
	}
	return "", err
}

func (t *tester) begin(ctx context.Context, seconds int) *api.Error {
	h, err := t.host.Host(ctx)
	if err != nil {
		return api.Errorf(http.StatusServiceUnavailable, "the host's daemon doesn't answer: %v", err)
	}
	name, err := t.vmHere(ctx)
	if err != nil && h.Volume == "ok" { // a host that has never seen its volume knows of no VM, and runs none
		return api.Errorf(http.StatusServiceUnavailable, "the host's daemon doesn't say which VMs are here: %v", err)
	}
	if name != "" {
		return api.Refusef(http.StatusConflict, api.ReasonHostInUse,
			"VM %s is on this host, and the test takes all its processors and memory: duet host drain moves all VMs away, until duet host undrain", name)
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

// yield ends the test when a VM comes to this host.
func (t *tester) yield(ctx context.Context, cancel context.CancelCauseFunc) {
	for look := time.Tick(t.lookEvery); ; {
		select {
		case <-ctx.Done():
			return
		case <-look:
		}
		if name, _ := t.vmHere(ctx); name != "" { // after an error the next look tells
			cancel(fmt.Errorf("VM %s has come to this host", name))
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

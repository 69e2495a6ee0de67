package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

// followLimit is how long the hosts may take to follow what was asked for.
const followLimit = 15 * time.Second

// act makes the command for something that a VM does. The host answers with the outcome, in words; done is what is said of an
// older one's.
func act(action, done string) func(context.Context, env) error {
	return func(ctx context.Context, e env) error {
		name := e.args[0]
		o, err := e.have(ctx, name, action)
		if err != nil {
			return err
		}
		return e.tell(name, cmp.Or(o.Line, done))
	}
}

// switchOver has a VM switched over to the other host, from wherever it runs.
func switchOver(ctx context.Context, e env) error {
	name := e.args[0]
	s, there := e.runsOnPeer(ctx, name)
	if !there {
		return act("switchover", "runs on the other host now, and is protected by this one")(ctx, e)
	}
	if err := e.client.PartnerAct(ctx, name, "switchover"); err != nil {
		return err
	}
	return e.tell(name, fmt.Sprintf("runs on host %s now, with its secondary on host %s", s.Host.Name, s.Host.Peer))
}

// testFailover drops the copy of a VM that runs. Hosts don't pass that on.
func testFailover(ctx context.Context, e env) error {
	if s, there := e.runsOnPeer(ctx, e.args[0]); there && e.peer != nil {
		c, err := e.target.named(ctx, s.Host.Peer)
		if err != nil {
			return err
		}
		e.client = c.client
	}
	return act("test-failover", "was dropped here; the other host takes over")(ctx, e)
}

// runsOnPeer reports whether a command has to follow a VM to the other host.
func (e env) runsOnPeer(ctx context.Context, name string) (api.Status, bool) {
	if e.literal() {
		return api.Status{}, false
	}
	s, _ := e.client.Status(ctx) // without it, the host that is asked says what is wrong
	return s, slices.ContainsFunc(s.VMs, func(v api.VMStatus) bool { return v.Name == name && v.RunsOn != "" && v.RunsOn == s.Host.Peer })
}

func (e env) tell(name, line string) error {
	_, err := fmt.Fprintf(e.out, "VM %s %s\n", name, strings.TrimSuffix(api.OneLine(line), "."))
	return err
}

// have has a VM do something and waits for the outcome. Standard error says how the VM is meanwhile.
func (e env) have(ctx context.Context, name, action string) (o api.Outcome, err error) {
	looking, stop := context.WithCancel(ctx)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_, _ = e.await(looking, name, func(api.VMStatus) bool { return false })
	}()
	o, err = e.client.Act(ctx, name, action)
	stop()
	<-ended
	if errors.Is(ctx.Err(), context.Canceled) {
		return o, fmt.Errorf("stopped waiting for VM %s to %s; duet status shows its state", name, action)
	}
	return o, err
}

// await looks at a VM until it is as wanted, and shows how it is meanwhile.
func (e env) await(ctx context.Context, name string, wanted func(api.VMStatus) bool) (now api.VMStatus, err error) {
	look := time.NewTicker(lookEvery)
	defer look.Stop()
	p := e.watch("VM " + name)
	defer p.end()
	for {
		s, err := e.client.Status(ctx)
		if ctx.Err() != nil {
			return now, ctx.Err()
		}
		if err != nil {
			return now, err
		}
		found := false
		for _, v := range s.VMs {
			if v.Name == name {
				now, found = v, true
			}
		}
		switch {
		case !found:
			return now, fmt.Errorf("there is no VM %.40q any more", name)
		case wanted(now):
			return now, nil
		}
		p.say(strings.TrimSuffix(api.Sentence(now.Line, now.Since, time.Now()), "."))
		select {
		case <-look.C:
		case <-ctx.Done():
			return now, ctx.Err()
		}
	}
}

// given says that the time is over that a user waits for an outcome, or that the user has ended it: what was asked for goes on.
func given(err error) bool {
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)
}

// shutDown presses a VM's power button. For people it waits until the guest has obeyed, or they should know that it doesn't. A script
// may have many VMs to shut down before a battery is empty, and goes on at once.
func shutDown(ctx context.Context, e env) error {
	name := e.args[0]
	o, err := e.have(ctx, name, "shutdown")
	if err != nil {
		return err
	}
	if o.Line == "" || o.RunsOn == "" || !e.on("wait") && !terminal(e.out) { // an older host's answer, or there is nothing to wait for
		return e.tell(name, cmp.Or(o.Line, "was told to shut down"))
	}
	begun, obeys := time.Now(), false
	now, err := e.await(ctx, name, func(v api.VMStatus) bool {
		switch v.Is {
		case api.IsOff, api.IsDeaf, api.IsCrashed:
			return true
		case api.IsStopping, api.IsStarting: // its process starts anew, also for a VM that is off
			obeys = true
			return false
		}
		return obeys || time.Since(begun) > followLimit // the host that is asked may have to hear of it first
	})
	switch {
	case given(err):
		return e.tell(name, "was told to shut down, and still runs; duet status says when it is off")
	case err != nil:
		return err
	case now.Is == api.IsOff:
		return e.tell(name, "has shut down")
	case now.Is == api.IsDeaf:
		return e.tell(name, api.Sentence(now.Line, now.Since, time.Now()))
	}
	return e.tell(name, "was told to shut down, and "+api.Sentence(now.Line, now.Since, time.Now()))
}

// protect has a VM protected again, and waits until it is.
func protect(ctx context.Context, e env) error {
	name := e.args[0]
	if _, err := e.client.Protect(ctx, name); err != nil {
		return err
	}
	begun := time.Now()
	now, err := e.await(ctx, name, func(v api.VMStatus) bool {
		switch v.Is {
		case api.IsCopying, api.IsStarting, api.IsTaken:
			return v.Replicated // a mirror's resync can take hours
		case api.IsChosen, api.IsAlone: // the hosts follow in a moment, if they can
			return time.Since(begun) > followLimit
		}
		return true
	})
	const asked = "gets a secondary on the other host again; duet vm list shows when it is protected"
	switch {
	case given(err), err == nil && now.Is == "":
		return e.tell(name, asked)
	case err != nil:
		return err
	case now.Is == api.IsProtected && e.literal():
		return e.tell(name, fmt.Sprintf("is protected: it runs on host %s, and host %s has its copy", now.RunsOn, now.CopyOn))
	case now.Is == api.IsProtected:
		return e.tell(name, fmt.Sprintf("is protected: its primary is on host %s, its secondary on host %s", now.RunsOn, now.CopyOn))
	case now.Replicated:
		return e.tell(name, "has a secondary, but "+api.Sentence(now.Line, now.Since, time.Now()))
	case now.Is == api.IsOff:
		return e.tell(name, "is switched off, and gets a secondary on the other host when it runs")
	}
	return e.tell(name, "gets a secondary as soon as possible; it "+api.Sentence(now.Line, now.Since, time.Now()))
}

// unprotect has a VM run without a copy, and waits until both hosts have followed.
func unprotect(ctx context.Context, e env) error {
	name := e.args[0]
	if _, err := e.client.Unprotect(ctx, name); err != nil {
		return err
	}
	begun := time.Now()
	_, err := e.await(ctx, name, func(v api.VMStatus) bool {
		return v.Is != api.IsProtected && v.Is != api.IsCopying || time.Since(begun) > followLimit
	})
	if err != nil && !given(err) {
		return err
	}
	return e.tell(name, "runs unprotected from now on: it ends with its host, and then starts again from its disks")
}

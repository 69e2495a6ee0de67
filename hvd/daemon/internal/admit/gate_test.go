package admit

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/duet-ft/duet/hvd/api"
)

func newGate() *Gate { return NewGate(func() Hosts { return hosts }) }

func TestClaimHoldsUntilReleased(t *testing.T) {
	g, ctx := newGate(), t.Context()
	waits := func() string { return g.Ask(ctx, Request{Action: PowerOff}).Waits() }
	_, first := g.Claim(ctx, Request{Action: StartJob}, Claim{Condition: Job, Detail: "an import"})
	_, second := g.Claim(ctx, Request{Action: StartJob}, Claim{Condition: Job, Detail: "a restore"})
	if got := waits(); got != "an import" {
		t.Errorf("with both jobs, it waits for %q", got)
	}
	// A request that waits takes no claim, or no further job could start.
	g.Claim(ctx, Request{Action: PowerOff}, Claim{Condition: Stopping})
	if err := g.Check(ctx, StartJob); err != nil {
		t.Error(err)
	}
	first()
	first()
	if got := waits(); got != "a restore" {
		t.Errorf("after the import, it waits for %q", got)
	}
	second()
	if got := waits(); got != "" {
		t.Errorf("after both, it waits for %q", got)
	}
}

func TestClaimEndsWithItsHolder(t *testing.T) {
	g, ctx, alive := newGate(), t.Context(), true
	g.Claim(ctx, Request{Action: JoinMove}, Claim{Condition: Move, Lasts: func() bool { return alive }})
	if g.Check(ctx, StartJob) == nil {
		t.Error("a job starts during a move")
	}
	alive = false
	if err := g.Check(ctx, StartJob); err != nil {
		t.Errorf("after the holder's end: %v", err)
	}
	alive = true
	if err := g.Check(ctx, StartJob); err != nil {
		t.Errorf("the claim is back: %v", err)
	}
}

// All requests read their sensors before any of them takes its claim, which is the worst order.
func TestOnlyOneOfExclusiveClaimsIsGranted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, read := newGate(), make(chan struct{})
		g.Watch(func(context.Context, string, Facts) { <-read }, VolumeOutdated, Installing)
		claims := map[Action]Condition{StartJob: Job, MoveVolume: Move, PowerOff: Stopping}
		granted := make(chan Action, len(claims))
		var all sync.WaitGroup
		for a, c := range claims {
			all.Go(func() {
				answer, _ := g.Claim(t.Context(), Request{Action: a}, Claim{Condition: c})
				if answer.Allowed() {
					granted <- a
				}
			})
		}
		synctest.Wait()
		close(read)
		all.Wait()
		if len(granted) != 1 {
			t.Errorf("%d were granted", len(granted))
		}
	})
}

// A sensor may be slow, as that of the VMs is while a process hangs. In virtual time, a request that
// read this one, or waited for a request that does, would deadlock.
func TestSlowSensorDelaysNoOtherAction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, ctx, answers := newGate(), t.Context(), make(chan struct{})
		g.Watch(func(_ context.Context, subject string, f Facts) {
			<-answers
			f[Resident] = subject
		}, OfVMs...)
		slow := make(chan api.Admission)
		go func() { slow <- g.Ask(ctx, Request{Action: ContinueTest, Subject: "db"}) }()
		synctest.Wait()
		for _, r := range []Request{{Action: LowBattery}, {Action: StartJob}, {Action: ShutDownHost, Force: true}} {
			if got := g.Ask(ctx, r); !got.Allowed() {
				t.Errorf("%+v: %+v", r, got)
			}
		}
		close(answers)
		if got := <-slow; got.Text != "VM db has come to this host" {
			t.Errorf("%+v", got)
		}
	})
}

package vmproc

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/driver"
	"github.com/duet-ft/duet/hvd/vm"
	"github.com/duet-ft/duet/hvd/vmproc/upkeep"
)

// ready is a protocol whose peer is always ready for a state transfer.
type ready struct {
	driver.Machine
	role pair.Role
}

func (r *ready) Role() pair.Role      { return r.role }
func (r *ready) Block() pair.Block    { return pair.Block{} }
func (r *ready) Protected() bool      { return false }
func (r *ready) WantsSecondary() bool { return r.role == pair.Alone }
func (r *ready) AwaitsTurn() bool     { return r.role == pair.Alone }
func (r *ready) Step(pair.Input) []pair.Output {
	r.role = pair.Seeding
	return nil
}

// queueing is a process that runs alone, with a guest of that age; 0: it isn't booted yet.
func queueing(t *testing.T, age time.Duration, steered bool) (*Process, *ready, *driver.Driver) {
	p, m := newProcess(t.Context(), nil), &ready{role: pair.Alone}
	p.queue.steered.Store(steered)
	if age > 0 {
		g := &guest{Engine: &vm.Engine{}}
		g.Stats.Clock.Store(uint64(age))
		p.copy.Store(&driver.Status{Guest: g})
	}
	return p, m, driver.New(driver.Config{Machine: m, Status: &driver.Published{}})
}

func TestWhoBypassesTheQueue(t *testing.T) {
	for name, c := range map[string]struct {
		age     time.Duration
		steered bool
	}{"booting": {0, true}, "just booted": {time.Second, true}, "without a daemon": {time.Hour, false}} {
		p, m, d := queueing(t, c.age, c.steered)
		for range 2 {
			if p.keepPlace(d); m.role != pair.Seeding || p.queue.get().Phase != "" {
				t.Errorf("%s: it is %v, and tells %+v", name, m.role, p.queue.get())
			}
		}
	}
}

func TestPlaceInTheQueue(t *testing.T) {
	p, m, d := queueing(t, time.Hour, true)
	admit := func(ticket string) {
		r := httptest.NewRequest(http.MethodPost, "/", nil)
		r.SetPathValue("ticket", ticket)
		go func() { (<-p.calls)(d) }()
		p.serveAdmit(httptest.NewRecorder(), r)
	}
	for _, c := range []struct {
		what string
		do   func()
		want upkeep.Place
	}{
		{"the peer is ready", func() {}, upkeep.Place{Phase: upkeep.Waits, Ticket: 1}},
		{"a second later", func() { p.queue.rung = time.Now().Add(-time.Second) }, upkeep.Place{Phase: upkeep.Waits, Ticket: 1}},
		{"a grant", func() { admit("1") }, upkeep.Place{Phase: upkeep.Sends, Ticket: 1}},
		{"a failure, and a late grant", func() { m.role = pair.Alone; p.keepPlace(d); admit("1") }, upkeep.Place{Phase: upkeep.Waits, Ticket: 2}},
		{"the end", func() { admit("2"); m.role = pair.Gating }, upkeep.Place{Ticket: 2}},
	} {
		c.do()
		if p.keepPlace(d); p.queue.get() != c.want || len(p.queue.bell) == 0 {
			t.Fatalf("%s: %+v, want the daemon to be told %+v", c.what, p.queue.get(), c.want)
		}
		<-p.queue.bell
	}
}

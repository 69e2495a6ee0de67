package vmproc

import (
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/eventtext"
	"github.com/duet-ft/duet/hvd/driver"
	"github.com/duet-ft/duet/hvd/internal/vmsock"
)

const maxEvents = 256

// news is what people are told of the copy, beside its state.
type news struct {
	handingOver bool // the loop is carrying out that command; only the loop uses it

	mu       sync.Mutex
	events   []api.Event
	trouble  string
	reason   api.Reason // of trouble; empty: only the line tells
	disks    api.Reason // what the storage answers to the disk requests that wait; empty: none does
	seed     *api.Seed
	diverged uint64    // divergences that secondaries of this copy reported
	heard    time.Time // last heartbeat
	failing  api.Failover
	timing   bool // a failover is being timed
	failover *api.Failover

	microcode string // the other host's, as it was last told to differ
}

// add keeps an event, and takes the reason of a disk's trouble from it.
func (n *news) add(e api.Event) {
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case e.Reason == api.ReasonDiskWaits && e.CauseReason != api.ReasonStorageBusy: // that is no answer
		n.disks, n.reason = e.CauseReason, e.CauseReason
	case e.Reason == api.ReasonDisksGoOn:
		if n.reason == n.disks {
			n.reason = ""
		}
		n.disks = ""
	}
	n.events = append(n.events, e)
	if over := len(n.events) - maxEvents; over > 0 {
		n.events = n.events[over:]
	}
}

// list returns the newest events.
func (n *news) list() []api.Event {
	n.mu.Lock()
	defer n.mu.Unlock()
	return append([]api.Event{}, n.events...)
}

// first says that this line isn't the one that people see already.
func (n *news) first(line string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.trouble != line
}

// lastTrouble returns the line that people see.
func (n *news) lastTrouble() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.trouble
}

// firstOfMicrocode says that people weren't told yet that the other host has this microcode.
func (n *news) firstOfMicrocode(revision string) (first bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	first, n.microcode = n.microcode != revision, revision
	return first
}

// transferred notes a state transfer from here.
func (n *news) transferred(s *api.Seed) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.seed, n.trouble, n.reason = s, "", ""
}

// hear notes a heartbeat.
func (n *news) hear(now time.Time) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.heard = now
}

// reissued notes how many disk requests a copy that takes over has issued again.
func (n *news) reissued(requests int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.failing.Reissued = requests
}

// time measures a failover from the roles that it passes through, from the last heartbeat on. A secondary that diverged has nothing
// to execute, and passes through Consuming as well.
func (n *news) time(e pair.Event, now time.Time) {
	n.mu.Lock()
	defer n.mu.Unlock()
	ms := func(from time.Time) float64 { return float64(now.Sub(from).Microseconds()) / 1000 }
	// A primary that has lost the volume is still heard, so n.heard moves during a failover.
	since := n.failing.DetectionMS + ms(n.failing.At)
	switch {
	case e.Role == pair.Consuming:
		n.failing = api.Failover{At: now, Cause: e.What, CauseReason: e.CauseReason, DetectionMS: ms(n.heard)}
		n.timing = true
	case !n.timing:
	case e.Role == pair.Fencing:
		n.failing.ClaimMS = since
	case e.Role == pair.Alone:
		n.failing.LiveMS = since
		done := n.failing
		n.failover, n.timing = &done, false
	case e.Role == pair.Secondary || e.Role == pair.Standby || e.Role == pair.Primary:
		n.timing = false
	}
}

// event takes an event of the protocol; driver.Config.Event.
func (p *Process) event(o pair.Event) {
	o = p.heed(o)
	if p.news.handingOver && o.CauseReason == pair.ReasonUserAsks { // to the protocol, each command is a user's
		o = eventtext.Because(o, api.ReasonHostUnfit)
	}
	if t := p.peer.Load(); t != nil {
		o = t.name(o)
	}
	e := api.Event{
		VM: p.def.Name, Kind: o.Kind.String(), Reason: o.Reason, CauseReason: o.CauseReason,
		Epoch: o.Epoch, Role: o.Role.String(), Cause: o.Cause, What: o.What, Values: o.Values,
	}
	if o.From != o.Role {
		p.news.time(o, time.Now())
		e.From = o.From.String()
	}
	p.record(e)
}

// emit records an event of this VM, whose line it makes from the values.
func (p *Process) emit(e api.Event, values ...any) {
	e.VM, e.Values = p.def.Name, api.ValuesOf(values...)
	p.record(eventtext.Render(e))
}

// record keeps an event, as of now and where the guest is, and tells the daemon.
func (p *Process) record(e api.Event) {
	e.At = time.Now()
	if g := p.guest(); g != nil {
		e.Position = g.Stats.Position.Load()
	}
	p.news.add(e)
	fmt.Fprintln(os.Stderr, vmsock.EventLine(e))
}

// trouble keeps what is wrong with this copy, and prints it; driver.Config.Trouble. nil: nothing is any more.
func (p *Process) trouble(err error) {
	switch {
	case err == nil:
		p.note("", "")
	case errors.As(err, new(driver.NotBooted)):
		p.note(pair.ReasonGuestUnbootable, api.CantStart+err.Error())
	default:
		p.note("", err.Error())
	}
}

// note keeps a line for whoever asks what is wrong, with a reason for programs, and prints it. An empty one
// says that nothing is any more.
func (p *Process) note(why api.Reason, line string) {
	p.news.mu.Lock()
	if why == "" && line != "" { // each request that waits has a line, and only the first an event
		why = p.news.disks
	}
	p.news.trouble, p.news.reason = line, why
	p.news.mu.Unlock()
	if line != "" {
		p.say(line)
	}
}

package vmproc

import (
	"encoding/json"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/vmproc/upkeep"
)

// care is what package upkeep decides by, and what it has found. turn.go, watch.go and end.go are the rest of its rim.
type care struct {
	mu      sync.Mutex
	rules   upkeep.Rules
	record  api.GuestRecord
	turn    *turn     // of the boot that waits, or nil
	hung    *api.Hang // nil: no guest hangs here
	pressed time.Time // the power button, the last time
	byUser  bool      // a user asked for the last start; only the driver's loop uses it
}

// recorded returns the record as of now.
func (c *care) recorded() api.GuestRecord {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.record
}

// recall takes the rules from the definition, and the record from the process before this one.
func (p *Process) recall(r *api.GuestRecord) {
	p.care.rules, p.care.record = upkeep.RulesOf(p.def), api.GuestRecord{UUID: p.def.UUID}
	if r != nil && r.UUID == p.def.UUID {
		p.care.record = *r
	}
}

// remember changes the record, as the host that has the VM, and returns it.
func (p *Process) remember(change func(*api.GuestRecord)) api.GuestRecord {
	p.care.mu.Lock()
	defer p.care.mu.Unlock()
	r := p.care.record
	change(&r)
	p.revise(r)
	return p.care.record
}

// revise makes a record the newest of both hosts. With the lock held.
func (p *Process) revise(r api.GuestRecord) {
	upkeep.Stamp(&r, p.copy.Get().Block.Epoch)
	p.keep(r)
}

// keep makes a record this host's. With the lock held.
func (p *Process) keep(r api.GuestRecord) {
	p.care.record = r
	if err := p.warden.SaveRecord(r); err != nil {
		p.say("the count of the guest's failed boots isn't kept: " + err.Error())
	}
}

// runsElsewhere notes that the other host runs the guest. One of an older release doesn't tell that a user has started it.
func (p *Process) runsElsewhere() {
	p.care.mu.Lock()
	defer p.care.mu.Unlock()
	r := p.care.record
	if upkeep.Runs(&r); r != p.care.record {
		p.keep(r)
	}
}

// serveBrief takes what the daemon tells.
func (p *Process) serveBrief(w http.ResponseWriter, r *http.Request) {
	var b upkeep.Brief
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, api.MaxBody)).Decode(&b); err != nil {
		refuse(w, http.StatusBadRequest, api.ReasonInvalid, "no brief: "+err.Error())
		return
	}
	p.rank.Store(uint32(b.Rank))
	p.signs.hasGateway.Store(b.Gateway)
	c := &p.care
	c.mu.Lock()
	c.rules = b.Rules
	if b.Record != nil && upkeep.Newer(*b.Record, c.record) {
		p.keep(*b.Record)
	}
	if t := c.turn; t != nil {
		if b.Others != nil {
			t.Tell(time.Since(p.begun), b.Others)
		}
		t.ring()
	}
	c.mu.Unlock()
	api.WriteJSON(w, struct{}{})
}

// lastWords is what a guest printed last, for the end of a sentence.
func lastWords(words string) string {
	if words == "" {
		return ""
	}
	return fmt.Sprintf(`; its console said "%s"`, words)
}

// tell records an event about the guest.
func (p *Process) tell(reason, cause api.Reason, values ...any) {
	p.emit(api.Event{Kind: api.EventGuest, Reason: reason, CauseReason: cause}, values...)
}

// describeCare adds what the VM waits for, whether it is up or hangs, and why it stays off. g is the guest, or nil.
func (p *Process) describeCare(s *api.VM, g *guest) {
	c := &p.care
	c.mu.Lock()
	defer c.mu.Unlock()
	r := c.record
	if r.Serial > 0 {
		s.Record = &r
	}
	if r.GivenUp && s.Owner == api.OwnerNobody && s.ErrorReason == "" {
		s.Error = fmt.Sprintf("it failed at boot %d times in a row%s", r.FailedBoots, lastWords(r.LastWords))
		s.ErrorReason = api.ReasonBootLoop
	}
	if !s.Live {
		return
	}
	if g == nil {
		if c.turn != nil {
			s.Waits = c.turn.waits
		}
		return
	}
	if behind := time.Duration(g.Stats.ClockBehind.Load()); behind > time.Second {
		s.ClockBehindSeconds = int(behind.Round(time.Second).Seconds())
	}
	_, known := p.portAddress(c.rules)
	switch upFor, up := upkeep.UpFor(r, time.Duration(g.Stats.Clock.Load())); {
	case r.LastEnd.State == api.EndPanicked:
		s.NotUpReason = api.ReasonGuestPanic
	case c.hung != nil:
		s.Hung, s.NotUpReason = c.hung, api.ReasonGuestHung
	case up:
		s.Up, s.UpSeconds = true, int(upFor.Seconds())
	case c.rules.Port == 0:
		s.NotUpReason = api.ReasonAgentSilent
	case known:
		s.NotUpReason = api.ReasonPortSilent
	default:
		s.NotUpReason = api.ReasonAddressUnknown
	}
}

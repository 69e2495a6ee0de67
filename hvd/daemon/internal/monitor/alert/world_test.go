package alert

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

const (
	tick  = 5 * time.Second
	after = 5 * time.Minute
	// maxCall is link.MaxPart.
	maxCall = 30 << 10
)

var names = [2]string{"a", "b"}

// host is a Core with what the daemon has around it.
type host struct {
	core     *Core // nil: the host is down
	stored   []byte
	changes  uint64
	writes   int
	noMail   bool // it doesn't reach the mail server
	lost     bool // its last report
	failover *api.Failover
	sending  *Message
	doneAt   time.Time
}

// world is a pair whose VMs all run on one host, and its owner's mailbox.
type world struct {
	t     testing.TB
	r     *rand.Rand
	now   time.Time
	hosts [2]host
	vms   int

	primary     int
	apart       bool      // the hosts don't hear each other
	noticed     time.Time // when a host's death ends the session, which is after the failover
	cableDown   bool
	transfer    time.Duration // how long one VM's state transfer takes
	joined      time.Time     // when the transfers began
	edit        func(*api.Status)
	lossPercent int // of reports, and again of their acknowledgements
	mailbox     []Message
	attempts    int
}

func newWorld(t testing.TB, seed uint64, vms int) *world {
	w := &world{t: t, r: rand.New(rand.NewPCG(seed, 0)), now: time.Unix(2e9, 0), vms: vms}
	w.boot(0)
	w.boot(1)
	w.run(2 * time.Minute)
	return w
}

func (w *world) boot(i int) {
	h := &w.hosts[i]
	var ledger []Entry
	if err := json.Unmarshal(h.stored, &ledger); h.stored != nil && err != nil {
		w.t.Fatal(err)
	}
	h.core, h.sending = New(w.r.Uint64()|1, ledger), nil
	h.core.Configure(Mail, true)
	if h.changes = h.core.Changes(); w.hosts[w.primary].core == nil {
		w.primary = i
	}
}

func (w *world) kill(i int) {
	w.hosts[i].core, w.hosts[i].failover = nil, nil
	if w.hosts[1-i].core != nil {
		w.noticed = w.now.Add(w.upTo(15 * time.Second))
	}
	if other := &w.hosts[1-i]; w.primary == i && other.core != nil {
		w.primary, other.failover = 1-i, &api.Failover{At: w.now, Cause: "the primary is silent"}
	}
}

func (w *world) connected() bool { return w.hosts[0].core != nil && w.hosts[1].core != nil && !w.apart }

func (w *world) status(i int) api.Status {
	self, peer := names[i], names[1-i]
	s := api.Status{Sentence: "Something", Host: api.Host{Name: self, Peer: peer, Session: "ok", Volume: "ok"}, Partner: &api.Partner{Name: peer}}
	partner, cable := api.Component{Kind: api.ComponentHost, Host: peer, State: api.StateOK}, api.Component{Kind: api.ComponentCable, State: api.StateOK}
	if w.cableDown {
		cable.State, cable.Reason, cable.Text, cable.Fix = api.StateFailed, api.ReasonCableDown, "The cable is down", "Plug it in"
	}
	if !w.connected() && !w.now.Before(w.noticed) {
		w.joined, s.Host.Session, cable.State = w.now, "lost", api.StateUnknown
		partner.State, partner.Reason, partner.Text, partner.Fix = api.StateFailed, api.ReasonPartnerDown, "Host "+peer+" doesn't answer", "Switch it on"
	}
	s.Components = []api.Component{{Kind: api.ComponentHost, Host: self, State: api.StateOK}, partner, cable}
	for n := range w.vms {
		v := api.VMStatus{VM: api.VM{Name: fmt.Sprint("vm", n), Failover: w.hosts[i].failover}, Is: api.IsProtected, Availability: api.VMProtected, RunsOn: names[w.primary]}
		switch {
		case !w.connected():
			v.Is, v.Availability, v.Line = api.IsAlone, api.VMUnprotected, "is unprotected"
		case w.now.Sub(w.joined) < time.Duration(n+1)*w.transfer:
			v.Is, v.Availability, v.CopyQueued = api.IsCopying, api.VMUnprotected, true
		}
		s.VMs = append(s.VMs, v)
	}
	if w.edit != nil {
		w.edit(&s)
	}
	return s
}

func (w *world) report(i int) {
	h := &w.hosts[i]
	if h.lost = !h.lost && w.r.IntN(100) < w.lossPercent; h.lost { // a run of losses is a partition
		return
	}
	for more := true; more && w.connected(); {
		r := w.hosts[i].core.Report()
		var heard Report
		if b, _ := json.Marshal(r); len(b) > maxCall || json.Unmarshal(b, &heard) != nil {
			w.t.Fatalf("a report of %d bytes doesn't pass", len(b))
		}
		w.hosts[1-i].core.Hear(heard)
		if more = r.More; w.r.IntN(100) >= w.lossPercent {
			w.hosts[i].core.Acknowledged(r)
		}
	}
}

func (w *world) step(i int) {
	h := &w.hosts[i]
	if h.sending != nil && !w.now.Before(h.doneAt) {
		if !h.noMail {
			w.mailbox = append(w.mailbox, *h.sending)
		}
		h.core.Done(Mail, !h.noMail)
		h.sending = nil
	}
	h.core.Observe(w.now, w.status(i), after)
	if m, ok := h.core.Next(Mail); ok {
		w.attempts++
		h.sending, h.doneAt = &m, w.now.Add(time.Duration(w.r.IntN(40))*time.Second)
	}
	w.report(i)
	if h.core.Changes() != h.changes {
		h.stored, _ = json.Marshal(h.core.Ledger())
		h.changes, h.writes = h.core.Changes(), h.writes+1
	}
}

func (w *world) run(d time.Duration) {
	for end := w.now.Add(d); w.now.Before(end); w.now = w.now.Add(tick) {
		for _, i := range w.r.Perm(2) {
			if w.hosts[i].core != nil {
				w.step(i)
			}
		}
	}
}

// upTo is a random duration.
func (w *world) upTo(d time.Duration) time.Duration { return time.Duration(w.r.Int64N(int64(d))) }

// expect empties the mailbox, which must have messages of these kinds.
func (w *world) expect(what string, kinds ...string) []Message {
	w.t.Helper()
	got := w.mailbox
	if !slices.EqualFunc(got, kinds, func(m Message, kind string) bool { return m.Kind == kind }) {
		w.logMail()
		w.t.Fatalf("%s: %d messages, want %v", what, len(got), kinds)
	}
	w.mailbox = nil
	return got
}

func (w *world) logMail() {
	for _, m := range w.mailbox {
		w.t.Logf("%s\n%s", m.Subject, m.Body)
	}
}

// believed returns the keys that the owner was last told are active.
func (w *world) believed() (keys []string) {
	for _, m := range w.mailbox {
		for _, a := range m.Alerts {
			if keys = slices.DeleteFunc(keys, func(k string) bool { return k == a.Key }); a.Until == nil {
				keys = append(keys, a.Key)
			}
		}
	}
	return keys
}

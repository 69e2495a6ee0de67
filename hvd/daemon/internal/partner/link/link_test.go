package link

import (
	"errors"
	"fmt"
	"net"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/ftlink/session"
	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/journal"
	"github.com/duet-ft/duet/hvd/hostcfg"
)

type silentHost struct{ Host }

func (silentHost) Learned(api.Partner) {}

// testLink is a link of host a, whose partner is host b, and which isn't run.
func testLink() *Link {
	return New(Config{
		Settings: func() *hostcfg.Config { return &hostcfg.Config{Peer: &hostcfg.Peer{Name: "b"}} },
		Report:   journal.NewReporter("a", journal.Memory(), func(string) {}), Host: silentHost{},
	})
}

// TestHostsUnderstandEachOther pins what hosts tell each other on their own link. The types of the API travel there too, so a field of
// them that gets another name there would be lost between hosts of two releases.
func TestHostsUnderstandEachOther(t *testing.T) {
	at := time.Date(2026, 12, 1, 8, 0, 0, 0, time.UTC)
	vm := api.Copy{
		Name: "db", Role: "secondary", Owner: "a", Live: true, Protected: true, Error: "e", LagMS: 1.5, Address: "192.0.2.9",
		VMState: api.VMState{Booting: true, CopyPercent: 7, PowerButton: &at, DiskWork: &api.DiskWork{Disk: "root", State: "zeroing", Doing: "zeroing", Percent: 9}},
	}
	for _, c := range []struct {
		name string
		v    Message
		json string
	}{
		{
			"state",
			Message{State: &api.Partner{
				Name: "b", Version: "1.2", Addresses: []string{"192.0.2.2"}, Drained: true, Trouble: "t", Volume: "v", VMs: []api.Copy{vm},
				Renews: true, Names: true, Machine: 2, Serves: true,
			}},
			`{"state":{"name":"b","version":"1.2","addresses":["192.0.2.2"],"drained":true,"trouble":"t","volume":"v",` +
				`"vms":[{"name":"db","role":"secondary","owner":"a","live":true,"protected":true,"error":"e","lag_ms":1.5,"address":"192.0.2.9",` +
				`"booting":true,"copy_percent":7,"power_button":"2026-12-01T08:00:00Z","disk_work":{"disk":"root","state":"zeroing","doing":"zeroing","percent":9}}],` +
				`"renews":true,"names":true,"machine":2,"serves":true}}`,
		},
		{
			"fitness",
			Message{Fitness: &wire.Fitness{Fit: true, Reason: "r", Why: "w", Gateway: "192.0.2.1", Answered: 1, Missed: 2}},
			`{"fitness":{"fit":true,"reason":"r","why":"w","gateway":"192.0.2.1","answered":1,"missed":2}}`,
		},
		{"order", Message{Order: &wire.Order{N: 1, VM: "db", Action: "switchover"}}, `{"order":{"n":1,"vm":"db","action":"switchover"}}`},
		{"outcome", Message{Outcome: &wire.Outcome{N: 1, Status: 409, Error: "no"}}, `{"outcome":{"n":1,"status":409,"error":"no"}}`},
		{
			"outages",
			Message{Outages: []api.Outage{{VMs: []string{"db"}, From: &at, To: &at, Importance: "risk", Predicate: "was alone", Text: "VM db was alone"}}},
			`{"outages":[{"vms":["db"],"from":"2026-12-01T08:00:00Z","to":"2026-12-01T08:00:00Z","importance":"risk","predicate":"was alone","text":"VM db was alone"}]}`,
		},
	} {
		f, err := c.v.Frame()
		if err != nil || string(f.Payload) != c.json {
			t.Errorf("%s, %v:\n got %s\nwant %s", c.name, err, f.Payload, c.json)
		}
		got, err := wire.ParseHostControl[api.Partner, api.Outage](wire.Frame{Type: wire.TypeControl, Payload: []byte(c.json)})
		if err != nil || !reflect.DeepEqual(got, c.v) {
			t.Errorf("%s, %v: a released host's is understood as %+v", c.name, err, got)
		}
	}
}

// TestHear gives what no partner should say.
func TestHear(t *testing.T) {
	l := testLink()
	for _, f := range []wire.Frame{{Type: wire.TypeLog, Payload: []byte("{}")}, {Type: wire.TypeControl, Payload: []byte("{")}} {
		if err := l.hear("b", f); !errors.Is(err, wire.ErrFrame) {
			t.Errorf("%v %s: %v", f.Type, f.Payload, err)
		}
	}
	vms := strings.TrimSuffix(strings.Repeat(`{"name": "x"},`, 500), ",")
	text := `{"state": {"name": "lies", "addresses": ["192.0.2.1", "javascript:alert(1)", "2001:db8::1"], "trouble": "` + strings.Repeat("a", 5000) + `", "vms": [` + vms + `]}}`
	if err := l.hear("b", wire.Frame{Type: wire.TypeControl, Payload: []byte(text)}); err != nil {
		t.Fatal(err)
	}
	if p := l.State().Partner; p.Name != "b" || fmt.Sprint(p.Addresses) != "[192.0.2.1 2001:db8::1]" || len(p.Trouble) > 600 || len(p.VMs) != 64 {
		t.Errorf("%s at %v, %d bytes of trouble, %d VMs", p.Name, p.Addresses, len(p.Trouble), len(p.VMs))
	}
}

// TestHalted asks whether a VM may still write to its disks from the other host, which must be shut out then.
func TestHalted(t *testing.T) {
	for _, c := range []struct {
		name, session string
		partner       *api.Partner
		want          bool
	}{
		{"the partner is silent", "no answer", &api.Partner{Name: "b"}, false},
		{"it has told nothing yet", "ok", nil, false},
		{"its copy isn't halted", "ok", &api.Partner{Name: "b", VMs: []api.Copy{{Name: "db", Role: "stopping"}}}, false},
		{"its copy may be silent", "ok", &api.Partner{Name: "b", VMs: []api.Copy{{Name: "db", Role: "failed"}}}, false},
		{"it is", "ok", &api.Partner{Name: "b", VMs: []api.Copy{{Name: "db", Role: "standby"}}}, true},
		{"it never had one", "ok", &api.Partner{Name: "b"}, true},
	} {
		l := testLink()
		l.set(c.session, "")
		l.change(func(s *State) { s.Partner = c.partner })
		if got := l.Halted("db"); got != c.want {
			t.Errorf("%s: halted: %v", c.name, got)
		}
	}
}

// TestReason: programs learn by a code that nothing comes from the partner, and other troubles have a line only.
func TestReason(t *testing.T) {
	for _, c := range []struct {
		err  error
		want api.Reason
	}{
		{fmt.Errorf("%w: no answer on the direct NIC", session.ErrLost), api.ReasonPartnerDown},
		{fmt.Errorf("%w \"b\" on eth1", session.ErrNoSign), api.ReasonPartnerDown},
		{fmt.Errorf("peer \"b\": %w", &net.OpError{Op: "dial", Err: errors.New("i/o timeout")}), api.ReasonPartnerDown},
		{errors.New("host b has another key"), ""},
	} {
		l := testLink()
		(&handler{Link: l, peer: "b"}).Trouble(c.err)
		if s := l.State(); s.Reason != c.want || s.Session != c.err.Error() {
			t.Errorf("%v: %+v, want reason %q", c.err, s, c.want)
		}
		(&handler{Link: l, peer: "b"}).Down(nil, c.err)
		if s := l.State(); s.Reason != c.want {
			t.Errorf("%v ends a session: %+v, want reason %q", c.err, s, c.want)
		}
	}
}

// learningHost calls a function when it is told how the partner is.
type learningHost struct {
	Host
	learned func()
}

func (h learningHost) Learned(api.Partner) { h.learned() }

// TestHostLearnsFirst: the host keeps what its partner's release can do before the status shows that partner. Otherwise a script that has
// waited for the partner may be told to update it.
func TestHostLearnsFirst(t *testing.T) {
	l := testLink()
	var shown []*api.Partner
	l.cfg.Host = learningHost{learned: func() { shown = append(shown, l.State().Partner) }}
	l.learn("b", api.Partner{Jails: true})
	if len(shown) != 1 || shown[0] != nil || l.State().Partner == nil {
		t.Errorf("the link showed %v while the host learned, and shows %v now", shown, l.State().Partner)
	}
}

// meanwhile is an error that calls a function whenever it is compared, which is in the middle of Trouble.
type meanwhile func()

func (meanwhile) Error() string   { return "management path: no such device" }
func (m meanwhile) Is(error) bool { m(); return false }

// TestTroubleMeetsUp has the session come up on one path while Trouble reports an error of the other path. Nothing would correct a wrong state
// for as long as that session lasts.
func TestTroubleMeetsUp(t *testing.T) {
	l := testLink()
	h := &handler{Link: l, peer: "b"}
	h.Trouble(errors.New("no cable"))
	if s := l.State(); s.Session != "no cable" {
		t.Errorf("without a session, the state is %q", s.Session)
	}
	h.Trouble(meanwhile(func() { l.set("ok", "") }))
	if s := l.State(); !s.Up() {
		t.Errorf("in session, the state is %q", s.Session)
	}
}

func TestPartsAreBounded(t *testing.T) {
	l := testLink()
	if first, more := l.hearCall(Message{Part: make([]byte, MaxCall)}), l.hearCall(Message{Part: []byte{0}}); first != nil || !errors.Is(more, wire.ErrFrame) {
		t.Errorf("up to the limit: %v; beyond it: %v", first, more)
	}
}

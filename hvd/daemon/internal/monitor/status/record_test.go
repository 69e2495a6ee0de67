package status

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/eventtext"
)

// recorder is host a with one VM, db, on a mirror. It records its verdicts as the monitor does.
type recorder struct {
	Facts
	trends Trends
	events []api.Event
}

func newRecorder() *recorder {
	r := &recorder{Facts: mirrored()}
	r.VMs, r.Partner.VMs = r.VMs[:1], r.Partner.VMs[:1]
	return r
}

// sample takes a status five seconds later.
func (r *recorder) sample() api.Status {
	r.Now = r.Now.Add(5 * time.Second)
	s := Of(r.Facts)
	r.trends = r.trends.After(s, r.Now)
	r.events = append(r.events, r.trends.Record(s, r.Now, r.events)...)
	return s
}

// become has the replica take roles, one each second.
func (r *recorder) become(cause api.Reason, roles ...string) {
	for _, role := range roles {
		v := &r.VMs[0]
		r.Now = r.Now.Add(time.Second)
		e := api.Event{At: r.Now, VM: "db", From: v.Role, Role: role, CauseReason: cause, Reason: pair.ReasonRunsAlone, Values: api.ValuesOf()}
		if role == "primary" {
			e.Reason = pair.ReasonProtected
		}
		r.events = append(r.events, e)
		v.Role, v.Protected, v.Live = role, role == "primary", slices.Contains([]string{"primary", "resolving", "solo", "seeding"}, role)
	}
}

// history lists the outages and the events for people, with their seconds.
func (r *recorder) history() string {
	second := func(t *time.Time) any {
		if t == nil {
			return "?"
		}
		return t.Sub(good().Now).Seconds()
	}
	var lines []string
	for _, o := range eventtext.Join(eventtext.Outages(r.events, "b")) {
		lines = append(lines, fmt.Sprintf("%v-%v %s", second(o.From), second(o.To), o.Text))
	}
	for _, e := range r.events {
		if e = eventtext.Explain(e, "b"); e.Importance != api.ImportantDetail {
			lines = append(lines, fmt.Sprintf("%v %s", second(&e.At), e.Text))
		}
	}
	return strings.Join(lines, "\n")
}

func TestHistoryFollowsTheVerdict(t *testing.T) {
	const protected = " db is protected, with its secondary on host b."
	resync := func(r *recorder) { set(r.Mirror, api.MirrorResyncing, api.DiskSole, api.DiskBehind) }
	whole := func(r *recorder) { set(r.Mirror, api.MirrorMirrored, api.DiskPaired, api.DiskPaired) }
	for name, c := range map[string]struct {
		play func(*recorder)
		want []string
	}{
		"a disk fails": {func(r *recorder) {
			set(r.Mirror, api.MirrorDegraded, api.DiskSole, api.DiskMissing)
			r.sample()
			resync(r)
			r.sample()
			whole(r)
		}, []string{"5-15 db ran without protection: the volume had one copy.", "5 db runs without protection: the volume has one copy, on host a.", "15" + protected}},
		"a host is replaced": {func(r *recorder) {
			r.become(pair.ReasonSecondarySilent, "resolving", "solo")
			resync(r)
			r.sample()
			r.become("", "seeding", "primary")
			r.sample()
			whole(r)
		}, []string{
			"1-9 db ran without protection: host b didn't answer.", "9-19 db ran without protection: the volume had one copy until its resync ended.",
			"9 db isn't protected yet: the volume has one copy, on host a, until the resync to host b ends.", "19" + protected,
		}},
		"between two samples": {func(r *recorder) {
			r.become(pair.ReasonCopyDiverged, "resolving", "solo", "primary")
		}, []string{"1-3 db ran without protection: the secondary diverged.", "8" + protected}},
		"a start is no outage": {func(r *recorder) {
			r.become(pair.ReasonUserAsks, "standby", "starting", "fencing", "solo")
			r.sample()
			r.become("", "seeding")
			r.sample()
			r.sample()
			r.become("", "primary")
		}, []string{"26" + protected}},
		"unless no secondary comes": {func(r *recorder) {
			r.become(pair.ReasonUserAsks, "standby", "starting", "fencing", "solo")
			r.sample()
		}, []string{"4-? db runs without protection: there is no secondary on host b.", "9 db runs without protection: there is no secondary on host b."}},
		"a crash is acknowledged": {func(r *recorder) {
			r.become("", "standby")
			r.VMs[0].Owner, r.VMs[0].VMState = api.OwnerNobody, ended(1, api.ReasonGuestHalted, api.EndOff)
			r.sample()
			r.VMs[0].Record = nil
		}, []string{"6-11 db was down: it halted without powering off: no init.", "6 db has crashed, and stays off: it halted without powering off: no init."}},
		"a failover is stuck": {func(r *recorder) {
			r.become(pair.ReasonPrimarySilent, "consuming")
			r.sample()
			r.sample()
		}, []string{"6-? db is down: host a takes over from host b.", "6 db is failing over: host a takes over from host b."}},
		"a stalled VM is deleted": {func(r *recorder) {
			r.VMs[0].Error, r.VMs[0].ErrorReason = "the storage is full", api.ReasonStorageFull
			r.sample()
			r.VMs = nil
		}, []string{"5-10 db was down: the storage is full.", "5 db is stalled: the storage is full."}},
	} {
		r := newRecorder()
		c.play(r)
		r.sample()
		r.sample()
		if got, want := r.history(), strings.Join(c.want, "\n"); got != want {
			t.Errorf("%s:\n%s\nwant\n%s", name, got, want)
		}
	}
}

// A status that is older than an event must not undo that event.
func TestStaleStatusIsNotRecorded(t *testing.T) {
	r := newRecorder()
	s, at := r.sample(), r.Now
	r.become(pair.ReasonSecondarySilent, "resolving")
	if added := r.trends.Record(s, at, r.events); len(added) > 0 {
		t.Errorf("%+v", added)
	}
	if added := r.trends.Record(s, at.Add(-time.Hour), r.events); len(added) != 1 {
		t.Errorf("after the clock was set back: %+v", added)
	}
}

// Whatever the replicas have logged, the lasting outages end up as the verdict, and stay so.
func TestOutagesAgreeWithAnyStatus(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		r := newRecorder()
		for range 10 {
			if oneOf(t, true, false) {
				r.become(oneOf(t, "", pair.ReasonRanAlone), oneOf(t, "starting", "fencing", "resolving"), oneOf(t, "solo", "primary", "standby"))
			}
			r.VMs[0], r.Mirror.Witness.OK = anyVM(t, "db"), oneOf(t, true, false)
			r.sample()
			r.Now = r.Now.Add(copyWithin)
			v, events := r.sample().VMs[0], len(r.events)
			want := map[api.Availability]api.Availability{api.VMDown: api.VMDown, api.VMUnprotected: api.VMUnprotected}[v.Availability]
			judged := v.RunsOn != "b" && v.Availability != api.VMPending && v.Is != api.IsStopping
			if r.sample(); len(r.events) != events || judged && readLog(r.events)["db"].lasts != want {
				t.Fatalf("db is %s, and %s:\n%s", v.Availability, v.Line, r.history())
			}
		}
	})
}

func TestPartnersOutageIsClosed(t *testing.T) {
	r := newRecorder()
	from, later := r.Now, r.Now.Add(time.Hour)
	r.sample()
	theirs := []api.Outage{{VMs: []string{"db"}, From: &from}, {VMs: []string{"db"}, From: &later}, {VMs: []string{"web"}, From: &from}}
	if got := r.trends.Close(theirs); got[0].To == nil || got[1].To != nil || got[2].To != nil || theirs[0].To != nil {
		t.Errorf("%+v", got)
	}
}

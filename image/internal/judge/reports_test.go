package judge

import (
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

// agreeing returns the reports of host a, which has run db in that condition since the time at.
func agreeing(is api.Condition, at time.Time) Reports {
	v := api.VMStatus{VM: api.VM{Name: "db"}, Is: is, RunsOn: "a", State: api.StateFailed}
	r := Reports{Metrics: "\nduet_vm_protected{vm=\"db\"} 0\nduet_vm_state{state=\"failed\",vm=\"db\"} 1\n"}
	switch is {
	case api.IsProtected:
		r.Metrics = strings.Replace(r.Metrics, "} 0", "} 1", 1)
		r.Events = []api.Event{{At: at, Reason: api.ReasonIsProtected}}
	case api.IsAlone:
		r.Outages, r.Alerts.Active = []api.Outage{{Importance: api.ImportantRisk}}, []api.Alert{{}}
	default:
		v.Grade = api.Broken
		r.Outages, r.Alerts.Active = []api.Outage{{Importance: api.ImportantOutage}}, []api.Alert{{Reason: api.AlertVMDown}}
	}
	v.Availability = verdictOf(v)
	r.Status = api.Status{Host: api.Host{Name: "a", Session: "ok"}, VMs: []api.VMStatus{v}}
	return r
}

func TestReportsMustAgree(t *testing.T) {
	begin := time.Unix(1e9, 0)
	protected, alone := agreeing(api.IsProtected, begin.Add(10*time.Second)), agreeing(api.IsAlone, begin)
	for _, c := range []struct {
		is   api.Condition
		edit func(r *Reports, host int)
		want string // in the violation; "no client" has the clients wait
	}{
		{api.IsProtected, nil, ""},
		{api.IsAlone, nil, ""},
		{api.IsHung, nil, ""},
		{api.IsProtected, func(r *Reports, _ int) { r.Status.VMs[0].Is = api.IsAlone }, "calls the VM protected"},
		{api.IsProtected, func(r *Reports, _ int) { r.Outages = alone.Outages }, "no outage lasts"},
		{api.IsProtected, func(r *Reports, _ int) { r.Events = nil }, "the events end"},
		{api.IsProtected, func(r *Reports, _ int) { r.Metrics = alone.Metrics }, "the metrics"},
		{api.IsProtected, func(r *Reports, _ int) { r.Status.VMs[0].Failover = &api.Failover{} }, "its failover"},
		{api.IsProtected, func(r *Reports, host int) { *r = []Reports{*r, alone}[host] }, "its partner"},
		{api.IsAlone, func(r *Reports, _ int) { r.Outages = nil }, "without protection lasts"},
		{api.IsAlone, func(r *Reports, _ int) { r.Events = protected.Events }, "no event calls it"},
		{api.IsAlone, func(r *Reports, _ int) { r.Metrics = protected.Metrics }, "the metrics"},
		{api.IsAlone, func(r *Reports, _ int) { r.Alerts.Active = nil }, "an alert"},
		{api.IsAlone, nil, "no client"},
		{api.IsHung, func(r *Reports, _ int) { r.Outages = alone.Outages }, "an outage lasts"},
		{api.IsHung, func(r *Reports, _ int) { r.Alerts = alone.Alerts }, "an alert"},
	} {
		s, written := &story{now: begin, Judge: New(begin, 1)}, 0
		for n := range 100 {
			if c.want == "no client" && n < 30 {
				s.now = s.now.Add(time.Second)
			} else {
				written++
				s.write(written, "x")
			}
			r := agreeing(c.is, begin)
			if c.edit != nil {
				c.edit(&r, n%2)
			}
			s.Compare(s.now, n%2, r)
		}
		if err := s.Err(); (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", c.is, err, c.want)
		}
	}
}

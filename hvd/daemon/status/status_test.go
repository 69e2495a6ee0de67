package status

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/duet-ft/duet/hvd/api"
)

// good is host a with its partner b, without VMs.
func good() Facts {
	return Facts{
		Now:     time.Date(2026, 3, 4, 15, 6, 7, 0, time.UTC),
		Host:    api.Host{Name: "a", KVM: "ok", Volume: "ok", Peer: "b", Session: "ok"},
		Partner: &api.Partner{Name: "b"},
	}
}

// TestSentences compares what is said with testdata/sentences: each case has the good pair, changed by a JSON object.
func TestSentences(t *testing.T) {
	datadriven.RunTest(t, "testdata/sentences", func(t *testing.T, d *datadriven.TestData) string {
		f := good()
		dec := json.NewDecoder(strings.NewReader(d.Input))
		dec.DisallowUnknownFields()
		if err := dec.Decode(&f); err != nil {
			d.Fatalf(t, "%v", err)
		}
		f.Lags = f.Lags.After(f)
		s := Of(f)
		var b strings.Builder
		fmt.Fprintf(&b, "%s: %s\n", s.Grade, s.Text(f.Now))
		for _, v := range s.VMs {
			fmt.Fprintf(&b, "  %s %s, %s (%s): %s [%s>%s] %s\n", v.Name, v.Grade, v.State, v.Label, api.Sentence(v.Line, v.Since, f.Now), v.RunsOn, v.CopyOn, strings.Join(v.Can, " "))
		}
		return b.String()
	})
}

// TestThere has a VM that runs on the other host, which tells what only it knows.
func TestThere(t *testing.T) {
	f := good()
	f.VMs = []api.VM{{Name: "db", Role: "secondary", LagMS: 9}}
	f.Partner.VMs = []api.Copy{{Name: "db", Role: "primary", Live: true, Protected: true, LagMS: 2, Address: "192.0.2.20"}}
	if v := Of(f).VMs[0]; v.Address != "192.0.2.20" || v.CopyLagMS != 2 || v.RunsOn != "b" {
		t.Errorf("%+v", v)
	}
	for _, told := range []api.VMState{{CopyQueued: true}, {CopyPercent: 43, CopySecondsLeft: 130}} {
		f.VMs[0].Role, f.Partner.VMs[0] = "standby", api.Copy{Name: "db", Role: "solo", Live: true, VMState: told}
		if !told.CopyQueued {
			f.VMs[0].Role, f.Partner.VMs[0].Role = "receiving", "seeding"
		}
		if v := Of(f).VMs[0]; v.VMState != told || v.Is != api.IsCopying {
			t.Errorf("a state transfer from the other host: %+v", v)
		}
	}
	f.VMs[0] = api.VM{Name: "db", Role: "standby", Owner: api.OwnerNobody}
	f.Partner.VMs[0] = api.Copy{Name: "db", Role: "standby", Owner: api.OwnerNobody, VMState: api.VMState{DiskWork: &api.DiskWork{Disk: "root", Doing: Importing, Percent: 23}}}
	if v := Of(f).VMs[0]; v.DiskWork == nil || v.DiskWork.Percent != 23 {
		t.Errorf("an import on the other host: %+v", v)
	}
}

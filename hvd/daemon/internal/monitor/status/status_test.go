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
		Probes: Probes{
			Checked: []api.Component{{Kind: api.ComponentNetwork, Host: "a", State: api.StateOK, Text: "Network of host a: link up"}},
			Portals: []Portal{{Address: "192.0.2.1:3260"}}, VolumeBytes: 100 << 30, FreeBytes: 5 << 30,
		},
		Current: true,
		Reported: []api.Component{
			{Kind: api.ComponentHost, Host: "b", State: api.StateOK, Text: "Host b is up"},
			{Kind: api.ComponentPath, Host: "b", Name: "192.0.2.1:3260", State: api.StateOK, Text: "Path from host b to 192.0.2.1:3260: logged in"},
		},
	}
}

// TestSentences compares what is said with the files in testdata: each case has the good pair,
// changed by a JSON object.
func TestSentences(t *testing.T) {
	for _, file := range []string{"testdata/sentences", "testdata/components"} {
		sentences(t, file)
	}
}

func sentences(t *testing.T, file string) {
	datadriven.RunTest(t, file, func(t *testing.T, d *datadriven.TestData) string {
		f := good()
		dec := json.NewDecoder(strings.NewReader(d.Input))
		dec.DisallowUnknownFields()
		if err := dec.Decode(&f); err != nil {
			d.Fatalf(t, "%v", err)
		}
		f.Lags = f.Lags.After(f)
		s := Of(f)
		var b strings.Builder
		if d.Cmd == "components" {
			fmt.Fprintf(&b, "%s, %s\n", s.Grade, s.State)
			for _, c := range s.Components {
				if c.State != api.StateOK || d.HasArg("all") {
					fmt.Fprintln(&b, strings.Join(strings.Fields(fmt.Sprintf("%s/%s/%s %s %s: %s. %s", c.Kind, c.Host, c.Name, c.State, c.Reason, c.Text, c.Fix)), " "))
				}
			}
			return b.String()
		}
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

package main

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

// TestStatusOfManyVMs expects a line for each of 64 VMs, and a few for what to do.
func TestStatusOfManyVMs(t *testing.T) {
	s := api.Status{Sentence: "Much is wrong", Components: []api.Component{
		{Kind: api.ComponentHost, Host: "a", State: api.StateOK, Text: "Host a is up"},
		{Kind: api.ComponentSettings, Host: "a", State: api.StateWarning, Text: "Changes\twait\n", Fix: "Apply them"},
		{Kind: api.ComponentHost, Host: "b", State: api.StateFailed, Text: "Host b doesn't answer", Fix: "Switch it on"},
		{Kind: api.ComponentPath, Host: "b", State: api.StateUnknown, Text: "Unknown"},
		{Kind: api.ComponentClock, Host: "b", State: api.StateUnknown, Text: "Unknown"},
	}}
	for i := range 64 {
		name := fmt.Sprint("vm", i)
		v := api.VMStatus{State: api.StateWarning, Label: "unprotected", Line: "runs alone", RunsOn: "a", Fix: "Run duet vm protect " + name}
		switch i {
		case 0:
			v = api.VMStatus{State: api.StateOK, Label: "protected", Line: "is protected", RunsOn: "a", CopyOn: "b"}
		case 63:
			v = api.VMStatus{State: api.StateFailed, Label: "hung", Line: "hangs", RunsOn: "a", Fix: "Run duet vm console " + name}
		}
		v.Name = name
		s.VMs = append(s.VMs, v)
	}
	var vms, rest strings.Builder
	if err := printStates(&vms, s, time.Now()); err != nil || strings.Count(vms.String(), "\n") != 3+64 {
		t.Errorf("%v:\n%s", err, &vms)
	}
	const first = `Much is wrong.

VM    STATE        PRIMARY  SECONDARY  DETAILS
vm0   protected    a        b          ` + `
vm1   unprotected  a        -          runs alone.
`
	if !strings.HasPrefix(vms.String(), first) {
		t.Errorf("the VMs:\n%s", &vms)
	}
	const want = `
failed   Host b doesn't answer.
         Fix: Switch it on
failed   vm63: hung.
         Fix: Run duet vm console vm63
warning  Changes wait .
         Fix: Apply them
warning  vm1, vm2, vm3, vm4, vm5, vm6, vm7, vm8 and 54 more: unprotected.
         Fix: Run duet vm protect VM
unknown  path, clock: Unknown.
`
	if err := printProblems(&rest, s); err != nil || rest.String() != want {
		t.Errorf("%v:\n%s", err, &rest)
	}
}

// The role of an idle process, such as "failed" while a disk is zeroed, says nothing about its VM.
func TestStateOfVMThatIsOff(t *testing.T) {
	for role, label := range map[string]string{"failed": "preparing", "standby": "off"} {
		v := api.VM{Name: "db", Role: role}
		var out strings.Builder
		showState(&out, v, "a", api.Status{VMs: []api.VMStatus{{VM: v, Label: label, Line: "is so"}}})
		if !strings.HasPrefix(out.String(), "state\t"+label+"\n") || strings.Contains(out.String(), role) {
			t.Errorf("%s:\n%s", role, &out)
		}
	}
}

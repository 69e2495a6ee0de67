package admit

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
)

var update = flag.Bool("update", false, "rewrite testdata/table")

var hosts = Hosts{Self: "a", Partner: "b"}

// declared returns the right-hand sides of the constants of a type in a source file.
func declared(t *testing.T, file, typ string) (values []string) {
	source, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range regexp.MustCompile(`\w+ +`+typ+` = "?([\w.-]+)`).FindAllSubmatch(source, -1) {
		values = append(values, string(m[1]))
	}
	return values
}

// allConditions returns the conditions that any rule names.
func allConditions() []Condition { return NewGate(nil).Unwatched() }

// decide asks with conditions whose details are their names.
func decide(a Action, force bool, conditions ...Condition) api.Admission {
	f := Facts{}
	for _, c := range conditions {
		f[c] = "<" + string(c) + ">"
	}
	return Decide(Request{Action: a, Force: force, Subject: "<subject>"}, hosts, f)
}

// An action without an entry would be allowed silently, and a condition without a rule ignored.
func TestPolicyIsComplete(t *testing.T) {
	if n := len(declared(t, "policy.go", "Action")); n != len(policy) {
		t.Errorf("%d actions are declared, and the policy has %d", n, len(policy))
	}
	conditions := declared(t, "condition.go", "Condition")
	slices.Sort(conditions)
	if got := allConditions(); fmt.Sprint(got) != fmt.Sprint(conditions) {
		t.Errorf("the rules name\n%v, and declared are\n%v", got, conditions)
	}
}

const tableHeader = `# Every action against every condition, and against the combinations that its rules name.
# Rewrite it with: go test ./hvd/daemon/internal/admit -update
#
# A line has the conditions, the answer, and its text. <NAME> is a condition's detail. An action is
# allowed under each single condition that isn't listed. Where a user can force an action, force
# skips all answers but those marked "even by force".
`

// cases returns each single condition, and each combination that the rules of a name.
func cases(a Action) (list [][]Condition) {
	add := func(c ...Condition) {
		if !slices.ContainsFunc(list, func(old []Condition) bool { return slices.Equal(old, c) }) {
			list = append(list, c)
		}
	}
	for _, c := range allConditions() {
		add(c)
	}
	for i, x := range policy[a] {
		add(x.when...)
		for _, exception := range x.unless {
			add(append(slices.Clone(x.when), exception)...)
		}
		for _, later := range policy[a][i+1:] {
			if x.answer.Allowed() {
				add(slices.Concat(x.when, later.when)...)
			}
		}
	}
	return list
}

func TestTable(t *testing.T) {
	var table strings.Builder
	table.WriteString(tableHeader)
	for _, a := range slices.Sorted(maps.Keys(policy)) {
		fmt.Fprintf(&table, "\n%s\n", a)
		for _, conditions := range cases(a) {
			got := decide(a, false, conditions...)
			if got.Allowed() && len(conditions) == 1 {
				continue
			}
			answer := string(got.Answer)
			if got.Err() != nil {
				answer += fmt.Sprint(" ", got.Status, " ", got.Reason)
			}
			if !decide(a, true, conditions...).Allowed() {
				answer += ", even by force"
			}
			line := fmt.Sprintf("  %-32s %-32s %s", strings.Trim(fmt.Sprint(conditions), "[]"), answer, got.Text)
			table.WriteString(strings.TrimRight(line, " ") + "\n")
		}
	}
	if *update {
		if err := os.WriteFile("testdata/table", []byte(table.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if want, _ := os.ReadFile("testdata/table"); string(want) != table.String() {
		t.Error("the policy differs from testdata/table: run this test with -update, and review the difference")
	}
}

// TestProperties checks what must hold under any combination of conditions.
func TestProperties(t *testing.T) {
	random, all := rand.New(rand.NewPCG(78, 1)), allConditions()
	stops := []Action{
		ShutDownHost, ShutDownPair, PowerOff, RestartHost, TryUpdate, LeaveHost, ContinueUpdate, RestoreHost,
		Reboot, ApplySettings,
	}
	for range 500 {
		var conditions []Condition
		for range random.IntN(6) {
			conditions = append(conditions, all[random.IntN(len(all))])
		}
		if got := decide(LowBattery, false, conditions...); !got.Allowed() {
			t.Fatalf("a low battery under %v: %+v", conditions, got)
		}
		for a := range policy {
			got := decide(a, false, conditions...)
			if !got.Allowed() && (got.Reason == "" || got.Text == "" || strings.ContainsAny(got.Text, "{}")) {
				t.Fatalf("%s under %v doesn't give its cause: %+v", a, conditions, got)
			}
		}
		for _, work := range []Condition{Job, PartnerJob, Move, Installing} {
			for _, a := range stops {
				// Repeating a shutdown starts nothing, and PowerOff still waits.
				repeated := (a == ShutDownHost || a == ShutDownPair) && slices.Contains(conditions, ShuttingDown)
				if decide(a, false, append(conditions, work)...).Allowed() && !repeated {
					t.Fatalf("%s is allowed during %s, under %v", a, work, conditions)
				}
			}
		}
	}
}

func TestDetailsStayText(t *testing.T) {
	got := Decide(Request{Action: SwitchOver, Subject: "{partner}"}, hosts, Facts{PartnerUnfit: "{host}\n%s"})
	if want := "VM {partner} stays on host a, as host b is unfit: {host} %s"; got.Text != want {
		t.Errorf("%q, want %q", got.Text, want)
	}
}

func TestConditionsOfVMs(t *testing.T) {
	live := api.VM{Name: "db", Role: "live", Live: true}
	protected := api.VM{Name: "web", Role: "primary", Live: true, Protected: true}
	filling := api.VM{Name: "new", Role: "standby", Owner: api.OwnerNobody}
	filling.DiskWork = &api.DiskWork{Doing: "importing"}
	for _, c := range []struct {
		vms  []api.VM
		want []Condition
	}{
		{nil, nil},
		{[]api.VM{filling}, []Condition{DiskWork, VMsDefined}},
		{[]api.VM{live}, []Condition{Guests, Live, Occupied, Resident, Unprotected, VMsDefined}},
		{[]api.VM{protected}, []Condition{Guests, Live, Occupied, PartnerLives, Replicating, Resident, VMsDefined}},
		{[]api.VM{{Name: "db", Role: "secondary"}}, []Condition{Occupied, PartnerLives, Replicating, Resident, VMsDefined}},
		{[]api.VM{{Name: "db", Silent: true}}, []Condition{Guests, Occupied, Replicating, Silent, Unprotected, VMsDefined}},
	} {
		f := Facts{}
		f.VMs(c.vms)
		if got := slices.Sorted(maps.Keys(f)); !slices.Equal(got, c.want) {
			t.Errorf("%+v: %v, want %v", c.vms, got, c.want)
		}
	}
	f := Facts{}
	f.VMs([]api.VM{live, protected, filling, {Name: "mail", Silent: true}})
	if f[Guests] != "VM db, VM web, VM mail" || f[Unprotected] != "VM db, VM mail" {
		t.Errorf("details: %q", f)
	}
	// The gate reads a sensor only for the conditions that it has declared.
	if got, want := slices.Sorted(maps.Keys(f)), slices.Sorted(slices.Values(OfVMs)); !slices.Equal(got, want) {
		t.Errorf("VMs records %v, and OfVMs has %v", got, want)
	}
}

package pair

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
)

// TestRefusal: a refused command says so by its code, with the reason's code and its text.
func TestRefusal(t *testing.T) {
	m := reach(t, Standby, LevelVerified).m
	m.Step(Command{Drain})
	for verb, want := range map[Verb]Reason{
		Start: ReasonStartRefused, ForceStart: ReasonForcedStartRefused, Switchover: ReasonSwitchoverRefused, TestFailover: ReasonFailoverTestRefused,
	} {
		refused := 0
		for _, o := range m.Step(Command{verb}) {
			e, ok := o.(Event)
			if !ok || !e.Reason.Refusal() {
				continue
			}
			refused++
			if e.Reason != want || e.CauseReason == "" || e.Cause == "" {
				t.Errorf("command %d: %+v, want reason %s, and a cause", verb, e, want)
			}
		}
		if refused != 1 {
			t.Errorf("command %d: %d refusals", verb, refused)
		}
	}
	for _, o := range m.Step(Command{Undrain}) {
		if e, ok := o.(Event); ok && e.Reason.Refusal() {
			t.Errorf("a command that was carried out is a refusal: %+v", e)
		}
	}
}

// TestReasons shows each role each input, and compares the codes of all events that come of it with testdata/reasons, which has an event for each.
func TestReasons(t *testing.T) {
	seen := map[string]string{}
	for role := Standby; role < roles; role++ {
		for _, level := range []Level{LevelVerified, LevelReceived} {
			for _, move := range moves() {
				s := reach(t, role, level)
				move.do(s)
				s.tick(time.Second)
				for _, e := range s.told {
					if e.Reason == "" || e.What == "" || strings.Contains(e.What+e.Cause, "{") {
						t.Errorf("%v, %s: %+v lacks its reason, its line or a value", role, move.name, e)
					}
					codes := strings.TrimSpace(fmt.Sprintf("%s %s", e.Reason, e.CauseReason))
					if line := fmt.Sprintf("%s | %v > %v | %s", codes, e.From, e.Role, e.What); seen[codes] == "" || line < seen[codes] {
						seen[codes] = line
					}
				}
			}
		}
	}
	datadriven.RunTest(t, "testdata/reasons", func(*testing.T, *datadriven.TestData) string {
		return strings.Join(slices.Sorted(maps.Values(seen)), "\n") + "\n"
	})
}

package admit

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

// TestReleasedAnswersStay checks the policy against testdata/released, whose header has the format.
func TestReleasedAnswersStay(t *testing.T) {
	text, err := os.ReadFile("testdata/released")
	if err != nil {
		t.Fatal(err)
	}
	var usual, named []string
	var conditions []Condition
	known := allConditions()
	for line := range strings.Lines(string(text)) {
		answer, rest, hasActions := strings.Cut(strings.TrimSpace(line), ": ")
		actions := strings.Fields(rest)
		switch {
		case answer == "" || answer[0] == '#':
		case answer == "usual":
			usual = append(usual, actions...)
		case !hasActions:
			conditions, named = nil, nil
			for name := range strings.FieldsSeq(answer) {
				if !slices.Contains(known, Condition(name)) {
					t.Errorf("there is no condition %s", name)
				}
				conditions = append(conditions, Condition(name))
			}
		default:
			if actions[0] == "usual" {
				others := slices.DeleteFunc(slices.Clone(usual), func(a string) bool { return slices.Contains(named, a) })
				actions = append(others, actions[1:]...)
			}
			named = append(named, actions...)
			for _, action := range actions {
				wantReleased(t, action, conditions, answer)
			}
		}
	}
	if len(usual) == 0 || len(named) == 0 {
		t.Error("the file has no answers")
	}
}

func wantReleased(t *testing.T, action string, conditions []Condition, want string) {
	name, force := strings.CutSuffix(action, "!")
	if _, exists := policy[Action(name)]; !exists {
		t.Errorf("there is no action %s", name)
	}
	answer, got := decide(Action(name), force, conditions...), "ok"
	if answer.Err() != nil {
		got = fmt.Sprint(answer.Status, " ", answer.Reason)
	}
	if got != want && want != "unknown" {
		t.Errorf("%s under %v: %s, and 0.3.0 answered %s", action, conditions, got, want)
	}
}

package released

import (
	"regexp"
	"slices"
	"testing"
)

func TestCompare(t *testing.T) {
	masks := []Mask{
		{regexp.MustCompile(`^vm `), regexp.MustCompile(`\d+ ms`), "DURATION"},
		{regexp.MustCompile(`^host `), regexp.MustCompile(`\d+ MiB`), "SIZE"},
	}
	for _, c := range []struct{ name, was, is, want string }{
		{"equal", "a\nb\n", "a\nb\n", ""},
		{"changed line", "a\nb\nc\n", "a\nx\nc\n", "- b\n+ x\n"},
		{"new line", "a\n", "a\nb\n", "+ b\n"},
		{"order", "a\nb\n", "b\na\n", "- a\n+ a\n"},
		{"spaces", "a b\n", "a  b\n", "- a b\n+ a  b\n"},
		{"last newline", "a\n", "a", "- a\n+ a (no newline)\n"},
		{"masked", "in 3 ms\n", "in 14 ms\n", ""},
		{"beside a mask", "in 3 ms\n", "after 3 ms\n", "- in DURATION\n+ after DURATION\n"},
		{"another command's mask", "1 MiB\n", "2 MiB\n", "- 1 MiB\n+ 2 MiB\n"},
		{"gained fields", `[{"a":{}}]`, `[{"a":{"b":1},"c":[2]}]`, ""},
		{"lost field", `{"a":1,"b":null}`, `{"a":1}`, "- .b = null\n"},
		{"changed type", `{"a":1}`, `{"a":"1"}`, "- .a = 1\n+ .a = \"1\"\n"},
		{"null for a list", `{"a":[]}`, `{"a":null}`, "- .a = []\n+ .a = null\n"},
		{"large number", `[9007199254740992]`, `[9007199254740993]`, "- [0] = 9007199254740992\n+ [0] = 9007199254740993\n"},
		{"gained element", `[1]`, `[1,{"a":2}]`, "+ [1].a = 2\n"},
		{"gained value", "[1]\n", "[1]\n[2]\n", "+ [0] = 2\n"},
		{"layout", "[1]\n", "[\n1]\n", "- one value a line: true\n+ one value a line: false\n"},
		{"text behind JSON", "{}\n", "{}\ndone\n", "+ done\n"},
	} {
		var want []Difference
		if c.want != "" {
			want = []Difference{{"vm list", "stdout", c.want}}
		}
		got := Compare("vm list", Output{Stdout: c.was}, Output{Stdout: c.is}, masks)
		if !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", c.name, got, want)
		}
	}
}

func TestPermitted(t *testing.T) {
	const entry = "duet status\nstderr\n- a hint\n"
	permitted, err := ParsePermitted("# A comment.\n\n" + entry + "reason: It was\n  mailed.\n")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		command         string
		is              Output
		unlisted, stale int
	}{
		{"status", Output{}, 0, 0},
		{"status", Output{Exit: 1}, 1, 0},
		{"status", Output{Stdout: "a hint\n"}, 1, 0},
		{"status", Output{Stderr: "another hint\n"}, 1, 1},
		{"status", Output{Stderr: "a hint\n"}, 0, 1},
		{"outages", Output{}, 1, 1},
	} {
		found := Compare(c.command, Output{Stderr: "a hint\n"}, c.is, nil)
		unlisted, stale := Without(found, permitted), Without(permitted, found)
		if len(unlisted) != c.unlisted || len(stale) != c.stale {
			t.Errorf("%+v: unlisted %q, stale %q", c, unlisted, stale)
		}
	}
	if permitted[0].String() != entry {
		t.Errorf("%q can't be pasted into the list", permitted[0])
	}
	for _, text := range []string{entry, entry + "reason: \n", "duet status\nstderr\nreason: Any.\n"} {
		if _, err := ParsePermitted(text); err == nil {
			t.Errorf("%q is accepted", text)
		}
	}
}

package main

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// show feeds events and returns all that is shown.
func show(t *testing.T, events ...event) string {
	t.Helper()
	r := newReport("^p ")
	text := ""
	for _, e := range events {
		b, err := json.Marshal(e)
		if err != nil {
			t.Fatal(err)
		}
		text += r.line(b)
	}
	if len(r.said) > 0 {
		t.Errorf("still kept: %v", r.said)
	}
	return text
}

func TestReport(t *testing.T) {
	for name, c := range map[string]struct {
		events []event
		want   string
	}{
		"passing tests are silent": {
			events: []event{
				{Action: "start", Package: "p"},
				{Action: "run", Package: "p", Test: "TestA"},
				{Action: "output", Package: "p", Test: "TestA", Output: "=== RUN   TestA\n"},
				{Action: "output", Package: "p", Test: "TestA", Output: "    a_test.go:3: hello\n"},
				{Action: "pass", Package: "p", Test: "TestA"},
				{Action: "output", Package: "p", Output: "PASS\n"},
				{Action: "output", Package: "p", Output: "ok  \tp\t0.1s\n"},
				{Action: "pass", Package: "p"},
			},
			want: "ok  \tp\t0.1s\n",
		},
		"slow tests are shown": {
			events: []event{
				{Action: "pass", Package: "p", Test: "TestA", Elapsed: 61.6},
				{Action: "pass", Package: "p", Test: "TestB", Elapsed: 9},
				{Action: "output", Package: "p", Output: "ok  \tp\t71s\n"},
				{Action: "pass", Package: "q", Test: "TestA", Elapsed: 61.6},
				{Action: "output", Package: "q", Output: "ok  \tq\t(cached)\n"},
			},
			want: "pass\tp TestA\t62s\nok  \tp\t71s\n",
		},
		"permitted skips are silent": {
			events: []event{
				{Action: "run", Package: "p", Test: "TestA/b"},
				{Action: "output", Package: "p", Test: "TestA/b", Output: "=== RUN   TestA/b\n"},
				{Action: "output", Package: "p", Test: "TestA/b", Output: "    a_test.go:3: first\n"},
				{Action: "output", Package: "p", Test: "TestA/b", Output: "    a_test.go:30: no moon: tonight\n"},
				{Action: "output", Package: "p", Test: "TestA/b", Output: "    --- SKIP: TestA/b (0.00s)\n"},
				{Action: "skip", Package: "p", Test: "TestA/b"},
				{Action: "skip", Package: "p", Test: "TestSilent"},
			},
		},
		"failed ones are shown whole": {
			events: []event{
				{Action: "run", Package: "p", Test: "TestA"},
				{Action: "output", Package: "p", Test: "TestA", Output: "    a_test.go:3: one\n"},
				{Action: "output", Package: "p", Test: "TestA", Output: "--- FAIL: TestA (0.00s)\n"},
				{Action: "fail", Package: "p", Test: "TestA"},
				{Action: "output", Package: "p", Output: "FAIL\tp\t0.1s\n"},
				{Action: "fail", Package: "p"},
			},
			want: "    a_test.go:3: one\n--- FAIL: TestA (0.00s)\nFAIL\tp\t0.1s\n",
		},
		"a panic takes its test along": {
			events: []event{
				{Action: "run", Package: "q", Test: "TestB"},
				{Action: "run", Package: "p", Test: "TestA"},
				{Action: "output", Package: "p", Test: "TestA", Output: "panic: oh\n"},
				{Action: "output", Package: "q", Test: "TestB", Output: "fine\n"},
				{Action: "output", Package: "p", Output: "FAIL\tp\t0.1s\n"},
				{Action: "fail", Package: "p"},
				{Action: "pass", Package: "q", Test: "TestB"},
			},
			want: "FAIL\tp\t0.1s\npanic: oh\n",
		},
		"what doesn't compile is shown": {
			events: []event{{Action: "build-output", Output: "a.go:1:1: syntax error\n"}, {Action: "build-fail"}},
			want:   "a.go:1:1: syntax error\n",
		},
	} {
		t.Run(name, func(t *testing.T) {
			if d := cmp.Diff(c.want, show(t, c.events...)); d != "" {
				t.Error(d)
			}
		})
	}
}

func TestReportShowsWhatIsNoEvent(t *testing.T) {
	if got := newReport("^p ").line([]byte("go: no such tool")); got != "go: no such tool\n" {
		t.Errorf("%q", got)
	}
}

func TestReportNamesWhatIsUnderWay(t *testing.T) {
	r := newReport("^p ")
	for _, line := range []string{
		`{"Action":"run","Package":"p","Test":"TestDone"}`, `{"Action":"run","Package":"p","Test":"TestSlow"}`,
		`{"Action":"output","Package":"p","Test":"TestDone","Output":"=== RUN   TestDone\n"}`,
		`{"Action":"output","Package":"p","Test":"TestSlow","Output":"    a_test.go:3: host a boots\n"}`,
		`{"Action":"pass","Package":"p","Test":"TestDone"}`,
	} {
		r.line([]byte(line))
	}
	if got, want := r.underWay(), "under way:\n  p TestSlow: host a boots\n"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}

func TestReportEndsWithFailures(t *testing.T) {
	r := newReport("^p ")
	for _, line := range []string{
		`{"Action":"output","Package":"p","Test":"TestA/b","Output":"    a_test.go:3: all is well so far\n"}`,
		`{"Action":"output","Package":"p","Test":"TestA/b","Output":"    a_test.go:9: the guest is gone\n        a: its last line\n"}`,
		`{"Action":"output","Package":"p","Test":"TestA/b","Output":"    a_test.go:5: host b:\n        its last line\n"}`,
		`{"Action":"fail","Package":"p","Test":"TestA/b"}`, `{"Action":"fail","Package":"p","Test":"TestA"}`, `{"Action":"pass","Package":"p","Test":"TestC"}`,
	} {
		r.line([]byte(line))
	}
	const want = "failed (2):\n  p TestA/b: a_test.go:9: the guest is gone (the last of 2 messages; the first: a_test.go:3: all is well so far)\n" +
		"  p TestA: it logged nothing\n"
	if d := cmp.Diff(want, r.failures()); d != "" {
		t.Error(d)
	}
}

func TestUnlistedSkipFails(t *testing.T) {
	r := newReport(permittedSkips)
	for _, line := range []string{
		`{"Action":"output","Package":"p","Test":"TestA","Output":"    a_test.go:3: needs a host with Duet's kernel\n"}`,
		`{"Action":"output","Package":"p","Test":"TestB","Output":"    a_test.go:9: xorriso is missing\n"}`,
		`{"Action":"skip","Package":"p","Test":"TestA"}`, `{"Action":"skip","Package":"p","Test":"TestB"}`,
	} {
		r.line([]byte(line))
	}
	if r.Skipped != 1 || len(r.Failed) != 1 || !strings.HasPrefix(r.Failed[0], "p TestB: xorriso is missing") {
		t.Errorf("skipped: %d; failed: %q", r.Skipped, r.Failed)
	}
}

func TestVerboseReportShowsEachLineOnce(t *testing.T) {
	r, shown := newReport(""), ""
	r.verbose = true
	for _, line := range []string{
		`{"Action":"run","Package":"p","Test":"TestA"}`, `{"Action":"output","Package":"p","Test":"TestA","Output":"    a_test.go:3: one\n"}`,
		`{"Action":"fail","Package":"p","Test":"TestA"}`, `{"Action":"fail","Package":"p"}`,
	} {
		shown += r.line([]byte(line))
	}
	if shown != "    a_test.go:3: one\n" || len(r.Failed) != 1 {
		t.Errorf("shown: %q; failed: %q", shown, r.Failed)
	}
}

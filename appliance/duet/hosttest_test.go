package main

import (
	"bytes"
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

// hostTestService ends a test at the first look. How it goes depends on how long it was asked to take.
func hostTestService(h *host) http.Handler {
	var test api.HostTest
	at := time.Date(2026, 12, 1, 8, 0, 0, 0, time.UTC)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method == http.MethodPost:
			test = api.HostTest{Began: &at, Doing: api.TestLink}
			json.NewDecoder(r.Body).Decode(&test)
			h.note(r.Method + " " + r.URL.Path + " " + (time.Duration(test.Seconds) * time.Second).String())
		case r.Method == http.MethodDelete:
			test = api.HostTest{Began: &at, Ended: &at, Error: api.HostTestStopped, Results: []api.Finding{{What: api.TestLink, Grade: api.Fine, Line: "fast"}}}
		case test.Seconds == 3:
			test = api.HostTest{}
		case test.Began != nil:
			test.Ended, test.Doing = &at, ""
			test.Results = []api.Finding{{What: api.TestLink, Grade: api.Missing, Line: "not measured: no partner"}, {What: api.TestMemory, Grade: api.Fine, Line: "it held"}}
			if test.Seconds == 2 {
				test.Results[1] = api.Finding{What: api.TestReplay, Grade: api.Broken, Line: "it differs\nin these registers"}
			}
		}
		answerJSON(w, test)
	})
}

// TestHostTestFile: the file has all of a failure, and the table its first line.
func TestHostTestFile(t *testing.T) {
	at := time.Now()
	test := api.HostTest{Began: &at, Ended: &at, Results: []api.Finding{{What: api.TestReplay, Grade: api.Broken, Line: "it differs\nin RAX"}}}
	var out, notes bytes.Buffer
	path := filepath.Join(t.TempDir(), "result.json")
	if err := reportHostTest(env{out: &out, notes: &notes}, test, path); err == nil || out.String() != "replay  broken  it differs\n" {
		t.Errorf("%v, %q", err, &out)
	}
	var read api.HostTest
	b, err := os.ReadFile(path)
	if err != nil || json.Unmarshal(b, &read) != nil || read.Results[0] != test.Results[0] || !strings.Contains(notes.String(), path) {
		t.Errorf("%v, %s, %q", err, b, &notes)
	}
	if err := reportHostTest(env{out: &out, notes: &notes}, test, filepath.Join(path, "x")); err == nil || !strings.Contains(err.Error(), "show --out") {
		t.Errorf("a file that can't be written: %v", err)
	}
}

// TestHostTestUntried: a test that ends early says what nobody has tried, since its table alone looks like a pass.
func TestHostTestUntried(t *testing.T) {
	at := time.Now()
	test := api.HostTest{Began: &at, Ended: &at, Error: "VM db has come to this host"}
	for _, part := range []string{api.TestLink, api.TestVolume, api.TestCounter, api.TestTorture} {
		test.Results = append(test.Results, api.Finding{What: part, Grade: api.Fine})
	}
	var out, notes bytes.Buffer
	err := reportHostTest(env{out: &out, notes: &notes}, test, os.DevNull)
	if err == nil || !strings.Contains(notes.String(), "no result: replay, memory, replay under load, checkpoints, dirty log, clock, vulnerabilities.") {
		t.Errorf("%v, %q", err, &notes)
	}
}

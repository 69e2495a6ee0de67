package audit

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/sumline"
)

func quiet(string) {}

func entry(request string) api.AuditEntry {
	return api.AuditEntry{At: time.Now(), User: "otto", Via: api.ViaToken, Address: "192.0.2.1", Request: request}
}

func (l *Log) do(e api.AuditEntry, kind Kind, outcome string) {
	end := l.Begin(e, kind)
	e.Outcome = outcome
	end(e)
}

func summary(l *Log) string {
	var lines []string
	for _, e := range l.List(api.AuditQuery{}) {
		lines = append(lines, fmt.Sprint(e.Request, e.Action, " ", e.Outcome, " ", e.Count))
	}
	return strings.Join(lines, ", ")
}

// afterPowerCut returns what the files hold once the writers are idle, without a Close.
func afterPowerCut(dir string) string {
	synctest.Wait()
	l := Open(dir, quiet)
	defer l.Close()
	return summary(l)
}

func TestPowerCut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		l := Open(dir, quiet)
		defer l.Close()
		l.do(entry("stop"), Change, api.AuditDone)
		l.Deny(entry("guess"))
		l.Deny(entry("guess"))
		l.Begin(entry("restart"), Change)
		if got, want := afterPowerCut(dir), "stop done 0, guess denied 0, restart started 0"; got != want {
			t.Errorf("%s, want %s", got, want)
		}
		l.do(entry("console"), Read, api.AuditDone)
		l.Begin(entry("console"), Read) // a repeat that never ends
		time.Sleep(saveEvery)
		want := "stop done 0, guess denied 2, restart started 0, console done 0, console started 0"
		if got := afterPowerCut(dir); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	})
}

// TestTornTail cuts the file within its last record, and continues it.
func TestTornTail(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "requests.log")
	l := Open(dir, quiet)
	l.do(entry("one"), Change, api.AuditDone)
	l.Close()
	b, err := os.ReadFile(path)
	if err == nil {
		err = os.WriteFile(path, append(b, b[:30]...), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	l = Open(dir, quiet)
	l.do(entry("two"), Change, api.AuditRefused)
	l.Close()
	l = Open(dir, quiet)
	defer l.Close()
	if got := summary(l); got != "one done 0, two refused 0" {
		t.Error(got)
	}
}

// TestRepeats has a script ask each minute for two hours.
func TestRepeats(t *testing.T) {
	for name, c := range map[string]struct {
		kind               Kind
		requests, outcomes []string
		entries            int
	}{
		"two reads":       {Read, []string{"console", "vsock"}, []string{"done"}, 4},
		"one change":      {Change, []string{"start"}, []string{"done"}, 2},
		"two changes":     {Change, []string{"start", "stop"}, []string{"done"}, 120},
		"two outcomes":    {Change, []string{"start"}, []string{"done", "refused"}, 120},
		"bodies may vary": {Unique, []string{"patch"}, []string{"done"}, 120},
	} {
		synctest.Test(t, func(t *testing.T) {
			l := Open(filepath.Join(t.TempDir(), "no", "disk"), quiet)
			defer l.Close()
			for i := range 120 {
				l.do(entry(c.requests[i%len(c.requests)]), c.kind, c.outcomes[i%len(c.outcomes)])
				time.Sleep(time.Minute)
			}
			list, sum := l.List(api.AuditQuery{}), 0
			for _, e := range list {
				sum += max(e.Count, 1)
			}
			if len(list) != c.entries || sum != 120 {
				t.Errorf("%s: %d entries for %d requests, want %d for 120", name, len(list), sum, c.entries)
			}
		})
	}
}

// TestFlood has one address, and then many, make a new denied request ten times a second for an
// hour.
func TestFlood(t *testing.T) {
	for _, addresses := range []int{1, 50_000} {
		synctest.Test(t, func(t *testing.T) {
			dir, lines := t.TempDir(), 0
			l := Open(dir, func(string) { lines++ })
			defer l.Close()
			l.do(entry("stop"), Change, api.AuditDone)
			const n = 36_000
			for i := range n {
				a := i % addresses
				l.Deny(api.AuditEntry{At: time.Now(), Address: fmt.Sprintf("10.0.%d.%d", a/256, a%256), Request: fmt.Sprint("GET /v1/", i)})
				if i == n/2 {
					l.Deny(api.AuditEntry{At: time.Now(), Address: "192.0.2.9", Request: "login"})
				}
				time.Sleep(window / n)
			}
			synctest.Wait()
			sum := 0
			for _, e := range l.List(api.AuditQuery{}) {
				sum += max(e.Count, 1)
			}
			all := summary(l)
			if sum != n+2 || !strings.HasPrefix(all, "stop done") || addresses == 1 && !strings.Contains(all, "login denied") {
				t.Errorf("%d requests are counted: %s", sum, all)
			}
			// The file is far below its limit, so it holds all that was ever written.
			b, err := os.ReadFile(filepath.Join(dir, "denied.log"))
			t.Logf("%d addresses: %d records, %d bytes", addresses, strings.Count(string(b), "\n"), len(b))
			if err != nil || len(b) > 32<<10 || lines > deniedAll+3 {
				t.Errorf("%d bytes and %d log lines were written: %v", len(b), lines, err)
			}
		})
	}
}

// TestFull overfills both files with the largest entries, and reads them back in pages.
func TestFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		l := Open(dir, quiet)
		long := strings.Repeat("<", 5000)
		for i := range 500 {
			e := api.AuditEntry{At: time.Now(), User: long, Request: fmt.Sprint(i, "\n\x1b", long), Action: long, VM: long, Error: long}
			l.do(e, Unique, api.AuditDone)
			l.Deny(e)
			time.Sleep(window)
		}
		l.Close()
		want := l.List(api.AuditQuery{})
		for name, limit := range map[string]int64{"requests.log": maxRequests, "denied.log": maxDenied} {
			if info, err := os.Stat(filepath.Join(dir, name)); err != nil || info.Size() > limit || info.Size() < limit/3 {
				t.Errorf("%s: %+v, %v", name, info, err)
			}
		}
		l = Open(dir, quiet)
		defer l.Close()
		got := l.List(api.AuditQuery{})
		if !reflect.DeepEqual(got, want) || !strings.HasPrefix(got[len(got)-1].Request, "499  <") || strings.HasPrefix(got[0].Request, "0 ") {
			t.Errorf("%d entries after a restart, and %d before", len(got), len(want))
		}
	})
}

// TestNoDisk keeps entries in memory, says so once, and writes them when it can.
func TestNoDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "perm", "audit")
		lines := make(chan string, 100)
		l := Open(dir, func(line string) {
			if !strings.HasPrefix(line, "audit: ") {
				lines <- line
			}
		})
		defer l.Close()
		l.do(entry("one"), Change, api.AuditDone)
		synctest.Wait()
		l.do(entry("two"), Change, api.AuditDone)
		synctest.Wait()
		if len(lines) != 1 || !strings.Contains(<-lines, "in memory only") {
			t.Error("the failure isn't reported once")
		}
		if err := os.MkdirAll(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if got := afterPowerCut(dir); got != "one done 0, two done 0" {
			t.Error(got)
		}
	})
}

func TestQuery(t *testing.T) {
	l := Open(t.TempDir(), quiet)
	defer l.Close()
	at := func(s int64) time.Time { return time.Unix(s, 0) }
	l.do(api.AuditEntry{At: at(1), User: "otto", VM: "db", Request: "1"}, Read, api.AuditDone)
	l.Deny(api.AuditEntry{At: at(2), User: "vera", VM: "db", Request: "2"})
	l.do(api.AuditEntry{At: at(4), User: "otto", VM: "web", Request: "4"}, Unique, api.AuditDone)
	l.Deny(api.AuditEntry{At: at(5), User: "vera", VM: "db", Request: "2"})
	for want, q := range map[string]api.AuditQuery{
		"a1 a2 b3 a4": {}, "a1 a2 b3": {VM: "db"}, "a1 b3 a4": {User: "otto"}, "a2 b3 a4": {Since: at(3)}, "b3 a4": {Last: 2},
	} {
		var got []string
		for _, e := range Merge(q, map[string][]api.AuditEntry{"a": l.List(q), "b": {{At: at(3), Request: "3"}}}) {
			got = append(got, e.Host+e.Request)
		}
		if !slices.Equal(got, strings.Fields(want)) {
			t.Errorf("%+v: %s, want %s", q, got, want)
		}
	}
}

// FuzzLoad stores any record, with a right checksum.
func FuzzLoad(f *testing.F) {
	f.Add(`{"id": 7, "at": "2026-01-02T15:04:05Z", "request": "a\nb", "count": -1}`)
	f.Add(`{"id": 18446744073709551615, "at": "9999-12-31T23:59:59-23:00"}`)
	f.Fuzz(func(t *testing.T, text string) {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, "requests.log"), sumline.Append(nil, []byte(text)), 0o600); err != nil {
			t.Fatal(err)
		}
		l := Open(dir, quiet)
		defer l.Close()
		l.do(entry("stop"), Change, api.AuditDone)
		if _, err := json.Marshal(l.List(api.AuditQuery{})); err != nil || !strings.Contains(summary(l), "stop done") {
			t.Errorf("%s, %v", summary(l), err)
		}
	})
}

package fleet

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/journal"
	"github.com/duet-ft/duet/hvd/internal/vmsock"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/hvd/writebehind"
)

var halted = api.GuestRecord{
	UUID: "u", Serial: 1, LastEnd: api.GuestEnd{At: time.Unix(1e9, 0).UTC(), Cause: api.ReasonGuestHalted, State: api.EndOff},
}

// leave has the process of the VM "u" leave some records, one after the other.
func leave(t *testing.T, e *ends, records ...api.GuestRecord) {
	t.Helper()
	dir := t.TempDir()
	for _, r := range records {
		if err := vmsock.SaveRecord(dir, r); err != nil {
			t.Fatal(err)
		}
		e.note(dir, "u")
	}
}

// afterRestart returns the record that the first process of the VM "u" finds after its host's restart.
func afterRestart(t *testing.T, e *ends) *api.GuestRecord {
	t.Helper()
	e.writer.Close()
	<-e.writer.Done()
	next, dir := openEnds(e.path, nil), t.TempDir()
	defer next.writer.Close()
	if err := next.restore(dir, "u"); err != nil {
		t.Fatal(err)
	}
	return vmsock.LoadRecord(dir)
}

func TestEndsOutlastARestart(t *testing.T) {
	started := api.GuestRecord{UUID: "u", Serial: 2, Due: true}
	for name, c := range map[string]struct {
		file    string
		records []api.GuestRecord
		defined string // the only VM's UUID
		want    *api.GuestRecord
	}{
		"it stays off":                 {"{}", []api.GuestRecord{halted}, "u", &halted},
		"it has never crashed":         {"{}", []api.GuestRecord{started}, "u", nil},
		"its process names another VM": {"{}", []api.GuestRecord{halted, {UUID: "other", Serial: 2}}, "u", &halted},
		"a user starts it":             {"{}", []api.GuestRecord{halted, started, {UUID: "u", Serial: 3}}, "u", &api.GuestRecord{UUID: "u", Serial: 2}},
		"a user deletes it":            {"{}", []api.GuestRecord{halted}, "other", nil},
		"the file is cut off":          {`{"u": {"uu`, []api.GuestRecord{halted}, "u", &halted},
		"the file is null":             {"null", []api.GuestRecord{halted}, "u", &halted},
		"the file has a wrong type":    {`{"u": {"uuid": "u", "serial": "1"}}`, nil, "u", nil},
	} {
		path := filepath.Join(t.TempDir(), "ends")
		if err := os.WriteFile(path, []byte(c.file), 0o600); err != nil {
			t.Fatal(err)
		}
		e := openEnds(path, func(line string) { t.Error(line) })
		leave(t, e, c.records...)
		e.keepOnly([]volume.Definition{{UUID: c.defined}})
		if got := afterRestart(t, e); !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}

// TestEndsWaitForTheDisk has the file's writes fail for a while, as on a full /perm.
func TestEndsWaitForTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, lines := filepath.Join(t.TempDir(), "perm"), 0
		e := openEnds(filepath.Join(dir, "ends"), func(string) { lines++ })
		poll := func() {
			for range 2 * writebehind.RetryEvery / (7 * time.Second) {
				leave(t, e, halted)
				time.Sleep(7 * time.Second)
			}
		}
		poll()
		errDir := os.Mkdir(dir, 0o700)
		poll()
		_, errFile := os.Stat(e.path)
		if got := afterRestart(t, e); errors.Join(errDir, errFile) != nil || !reflect.DeepEqual(got, &halted) || lines != 1 {
			t.Errorf("%+v, with %d lines in the log; %v, %v", got, lines, errDir, errFile)
		}
	})
}

// TestEndOutlastsItsProcess ends a process before any Brief has seen its record, as a rename may.
func TestEndOutlastsItsProcess(t *testing.T) {
	f := New(Config{
		RunDir: t.TempDir(), Ends: filepath.Join(t.TempDir(), "ends"), Report: reporter(journal.Memory()),
		Log: func(string) {}, Ended: func() {},
		Command: func(string, string) (string, []string) { return "/bin/sleep", []string{"600"} },
	})
	m := f.add("db")
	m.define(volume.Definition{UUID: "u"}, nil)
	if err := errors.Join(prepare(m.dir), vmsock.SaveRecord(m.dir, halted)); err != nil {
		t.Fatal(err)
	}
	f.start(m)
	f.Close()
	if got := afterRestart(t, f.ends); !reflect.DeepEqual(got, &halted) {
		t.Errorf("%+v", got)
	}
}

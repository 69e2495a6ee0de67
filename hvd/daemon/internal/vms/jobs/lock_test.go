package jobs

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
	"github.com/duet-ft/duet/hvd/volume"
)

// locked starts a job with a lock, in a synctest bubble.
func locked(table *Table, kind, vm string, work Work) error {
	j, err := table.Lock(context.Background(), Spec{Kind: kind, VM: vm, Target: vm, Lock: status.Changing})
	if err == nil {
		go j.Do(work)
		synctest.Wait()
	}
	return err
}

// TestManyWays has a partner name VMs without end.
func TestManyWays(t *testing.T) {
	s, refused := New("a", openGate(), nil), 0
	for i := range 10 * volume.MaxVMs {
		if s.GiveWay(fmt.Sprint(i)) != nil {
			refused++
		}
	}
	if len(s.ways) > volume.MaxVMs || refused == 0 {
		t.Errorf("%d VMs are kept, %d refused", len(s.ways), refused)
	}
}

func TestOnlyZeroingGivesWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New("a", openGate(), func(j api.Job) { t.Errorf("an event for %+v", j) })
		defer s.Close()
		start := func(kind, vm string) error { return locked(s, kind, vm, tenSeconds) }
		// The partner asks just before zeroing begins, and tries only once more.
		if err := errors.Join(s.GiveWay("db"), start(api.JobZero, "db")); !errors.Is(err, ErrGaveWay) {
			t.Fatalf("zeroing: %v", err)
		}
		if err := errors.Join(start(api.JobZero, "web"), start(api.JobImport, "db"), start("", "web")); err != nil {
			t.Fatal(err)
		}
		if s.GiveWay("db") == nil || start(api.JobExport, "db") == nil {
			t.Error("an import has given way")
		}
		if list := s.List(); len(list) != 1 || list[0].State != api.JobRunning {
			t.Errorf("listed: %+v", list)
		}
	})
}

// TestTimeLeftOfAStep begins far into the disk, as a resumed import does.
func TestTimeLeftOfAStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New("a", openGate(), nil)
		j, _ := s.Lock(t.Context(), Spec{Kind: api.JobCopy, VM: "web", Lock: status.Copying})
		step, _ := s.Lock(j.ctx, Spec{VM: "db", Lock: status.Exporting})
		step.Progress(800, 1000)
		time.Sleep(10 * time.Second)
		step.Progress(850, 1000)
		if j.Describe().SecondsLeft != 30 || j.DiskWork().Percent != 85 || step.DiskWork().Percent != 85 {
			t.Errorf("%+v", j.Describe())
		}
	})
}

func TestListFitsAnOlderPartnersCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(strings.Repeat("h", 63), openGate(), func(api.Job) {})
		defer s.Close()
		fail := func(context.Context, func(_, _ int64)) (string, error) {
			return "", errors.New(strings.Repeat("x", 900))
		}
		err := locked(s, api.JobImport, "db", fail)
		for range 2 * maxEnded {
			err = errors.Join(err, locked(s, api.JobZero, "db", fail))
		}
		if s.List()[0].Kind != api.JobImport {
			t.Error("zeroing has displaced the import")
		}
		for i := range volume.MaxVMs {
			err = errors.Join(err, locked(s, api.JobImport, fmt.Sprintf("%032d", i), tenSeconds))
		}
		b, _ := json.Marshal(s.List())
		if running := strings.Count(string(b), api.JobRunning); err != nil || len(b) > 30<<10 || running != volume.MaxVMs {
			t.Errorf("%d bytes, %d running jobs: %v", len(b), running, err)
		}
	})
}

package jobs

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
)

func untilCancelled(ctx context.Context, _ func(done, total int64)) (string, error) {
	<-ctx.Done()
	return "", ctx.Err()
}

func tableWith(t *testing.T, m admit.Memory) *Table {
	table := New("a", openGate(), func(api.Job) {})
	table.WatchMemory(func() admit.Memory { return m })
	t.Cleanup(table.Close)
	return table
}

func TestJobsAreAdmittedByMemory(t *testing.T) {
	for _, c := range []struct {
		memory admit.Memory
		jobs   int
		fix    string
	}{
		{admit.Memory{Free: 127, Unpromised: 9000}, 0, "and 95 are left): shut a VM down"},
		{admit.Memory{Free: 320, Unpromised: 9000}, 3, "wait for the end of another job"},
		{admit.Memory{Free: 9000, Unpromised: 191}, 2, "and 95 are left): wait"}, // The guests haven't used their memory yet.
		{admit.Memory{Free: 9000, Unpromised: -500}, 1, "wait"},
		{admit.Memory{Unpromised: 96}, 2, "wait"},
	} {
		table, n := tableWith(t, c.memory), 0
		var err error
		for ; err == nil; n++ {
			_, err = table.Start(copiers[n], fmt.Sprint("vm", n), "", untilCancelled)
		}
		if e, _ := errors.AsType[*api.Error](err); n-1 != c.jobs || e.Reason != api.ReasonNoMemory || !strings.Contains(e.Line, c.fix) {
			t.Errorf("%+v: %d jobs, then %v", c, n-1, err)
		}
		if _, err := table.Start(api.JobGrow, "vm0", "root", untilCancelled); err != nil {
			t.Errorf("%+v: a growth: %v", c, err)
		}
	}
}

func TestMemoryIsCountedOnceAndReturned(t *testing.T) {
	table := tableWith(t, admit.Memory{})
	job, err := table.Go(api.JobImport, "db", "", untilCancelled)
	if err != nil {
		t.Fatal(err)
	}
	step, err := table.Lock(job.ctx, Spec{Kind: api.JobImport, VM: "db", Lock: status.Changing})
	if err != nil {
		t.Fatalf("a step of the job: %v", err)
	}
	step.End("", nil)
	if _, err := table.TakeMemory(t.Context()); err == nil {
		t.Fatal("a stream for the partner gets the job's memory")
	}
	Stop(nil, job)
	for range 2 {
		release, err := table.TakeMemory(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		release()
	}
}

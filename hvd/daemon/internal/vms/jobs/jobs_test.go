package jobs

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
)

// tenSeconds does 100 bytes a second.
func tenSeconds(ctx context.Context, progress func(done, total int64)) (string, error) {
	SetPhase(ctx, api.PhaseZeroing)
	defer SetPhase(ctx, "")
	for done := int64(0); done < 1000; done += 100 {
		progress(done, 1000)
		select {
		case <-time.After(time.Second):
		case <-ctx.Done():
			return "", ctx.Err()
		}
	}
	return "all\nwell", nil
}

func TestGrowthRunsBesideABackup(t *testing.T) {
	table := New("a", openGate(), func(api.Job) {})
	defer table.Close()
	wait := func(ctx context.Context, _ func(done, total int64)) (string, error) {
		<-ctx.Done()
		return "", ctx.Err()
	}
	for i, kind := range []string{api.JobBackup, api.JobGrow, api.JobGrow, api.JobSnapshot} {
		if _, err := table.Start(kind, "db", "", wait); (err == nil) != (i < 2) {
			t.Errorf("job %d, a %s: %v", i, kind, err)
		}
	}
}

func TestLife(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ended := make(chan api.Job, 3)
		table := New("a", openGate(), func(j api.Job) { ended <- j })
		db, _ := table.Start(api.JobBackup, "db", "", tenSeconds)
		web, _ := table.Start(api.JobClone, "web", "web2", tenSeconds)
		if _, err := table.Start(api.JobSnapshot, "db", "", tenSeconds); err == nil {
			t.Error("a VM has two jobs")
		}
		time.Sleep(4 * time.Second)
		synctest.Wait()
		if j := table.List()[0]; j.ID != db.ID || j.DoneBytes != 400 || j.SecondsLeft != 6 || j.Phase != api.PhaseZeroing {
			t.Errorf("after 4 s: %+v", j)
		}
		if j, ok := table.Cancel(t.Context(), web.ID); !ok || j.State != api.JobFailed || j.Text != ErrCancelled.Error() || <-ended != j {
			t.Errorf("cancelled: %+v", j)
		}
		if j := <-ended; j.State != api.JobDone || j.Text != "all well" || j.Phase != "" || j.Ended.Sub(j.Started) != 10*time.Second {
			t.Errorf("done: %+v", j)
		}
		time.AfterFunc(time.Second, table.Close)
		if _, err := table.Run(t.Context(), api.JobRestore, "db", "", tenSeconds); !errors.Is(err, errClosed) {
			t.Errorf("at the host's end: %v", err)
		}
	})
}

// TestInterrupted has the client of a job hang up, as after Ctrl-C.
func TestInterrupted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := New("a", openGate(), func(api.Job) {})
		defer table.Close()
		ctx, hangUp := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, hangUp)
		j, err := table.Run(ctx, api.JobBackup, "db", "", tenSeconds)
		if j.Text != "it was interrupted" || !errors.Is(err, context.Canceled) {
			t.Errorf("%+v, %v", j, err)
		}
	})
}

// A backup whose first stream has only changes closes it, and asks for the whole disks at once.
func TestJobWaitsForOneWhoseClientHungUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := New("a", openGate(), func(api.Job) {})
		defer table.Close()
		client, hangUp := context.WithCancel(t.Context())
		go table.Run(client, api.JobBackup, "db", "", tenSeconds)
		synctest.Wait()
		if _, err := table.Start(api.JobBackup, "db", "", tenSeconds); err == nil {
			t.Fatal("a VM has two jobs")
		}
		time.AfterFunc(time.Second, hangUp)
		if _, err := table.Run(t.Context(), api.JobBackup, "db", "", tenSeconds); err != nil {
			t.Errorf("the client's next request: %v", err)
		}
	})
}

func TestBounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := New("a", openGate(), func(api.Job) {})
		defer table.Close()
		for range 2 * maxEnded {
			if _, err := table.Run(t.Context(), api.JobVerify, "", "", tenSeconds); err != nil {
				t.Fatal(err)
			}
		}
		for i := range maxRunning + 1 {
			if _, err := table.Start(api.JobBackup, fmt.Sprint("vm", i), "", tenSeconds); (err == nil) != (i < maxRunning) {
				t.Errorf("job %d: %v", i+1, err)
			}
		}
		if n := len(table.List()); n != maxEnded+maxRunning {
			t.Errorf("%d jobs are listed", n)
		}
	})
}

func openGate() *admit.Gate {
	return admit.NewGate(func() admit.Hosts { return admit.Hosts{Self: "a"} })
}

// An import has a job for each disk, and a restart must not slip in between two of them.
func TestStopThatHasWaitedWaitsForTheNextJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gate, ctx := openGate(), t.Context()
		table := New("a", gate, func(api.Job) {})
		table.Gap = 6 * time.Second
		want := func(after time.Duration, allowed bool) {
			t.Helper()
			time.Sleep(after)
			synctest.Wait()
			if got := gate.Ask(ctx, admit.Request{Action: admit.Reboot}); got.Allowed() != allowed {
				t.Fatalf("after %v: %+v", after, got)
			}
		}
		start := func() api.Job {
			j, err := table.Start(api.JobImport, "db", "", tenSeconds)
			if err != nil {
				t.Fatal(err)
			}
			return j
		}
		start()
		want(10*time.Second, true) // No stop has waited for that one.

		start()
		want(time.Second, false)
		want(14*time.Second, false)
		want(time.Second, true)

		j := start()
		want(time.Second, false)
		table.Cancel(ctx, j.ID)
		want(0, true)
	})
}

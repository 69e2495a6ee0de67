package daemon

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/appliance/update/trial"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/backup/stream"
)

// TestUpdaterWaitsForJob runs the updater's state machine against a real daemon with a real job.
func TestUpdaterWaitsForJob(t *testing.T) {
	a, _, ca, _ := scripted(t, canPowerOff)
	ctx, cancel := context.WithCancel(deadline(t))
	defer cancel()
	a.ready(t, ca, "db", "root")
	var from stream.Source
	a.eventually(t, "the stream begins", func() bool {
		from, _ = ca.ReadVM(ctx, "db", "", 0)
		return from != nil
	})
	from.Close()
	go ca.WriteVM(ctx, "copy", false, stalled{from})
	ask := func(action string) trial.Health {
		answer, err := ca.Admit(t.Context(), action)
		if err != nil {
			t.Fatal(err)
		}
		return trial.Health{Policy: answer}
	}
	a.eventually(t, "the restore runs", func() bool { return strings.Contains(ask(api.ActionRestartHost).Policy.Waits(), "VM copy") })
	m := trial.New(trial.State{}, trial.Boot{})
	if err := m.AskRestart(ask(api.ActionRestartHost), 0, false); err != nil {
		t.Fatal(err)
	}
	if do := m.Tick(ask(m.Question()), time.Hour); do != trial.Nothing || !strings.Contains(m.Waits(), "VM copy") {
		t.Fatalf("after an hour: step %d, waits for %q; %s", do, m.Waits(), m.Last)
	}
	cancel()
	a.eventually(t, "the job ends", func() bool { return ask(api.ActionLeaveHost).Policy.Allowed() })
	if do := m.Tick(ask(m.Question()), time.Hour+time.Minute); do != trial.Restart {
		t.Errorf("after the job: step %d, waits for %q; %s", do, m.Waits(), m.Last)
	}
}

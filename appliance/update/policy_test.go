package main

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/appliance/update/trial"
	"github.com/duet-ft/duet/hvd/api"
)

// The daemon's real answers are tested in hvd/daemon/internal/system and hvd/daemon.

const importing = "a disk of VM new is being changed (importing)"

func (f *fake) Admit(_ context.Context, action string) (api.Admission, error) {
	if f.asked(action); f.down {
		return api.Admission{}, errors.New("no answer")
	}
	if answer, ok := f.policy[action]; ok {
		return answer, nil
	}
	return api.Admission{Answer: api.AdmitAllow}, nil
}

func (f *fake) refuse(reason api.Reason, text string, actions ...string) {
	for _, a := range actions {
		f.policy[a] = api.Admission{Answer: api.AdmitRefuse, Status: http.StatusConflict, Reason: reason, Text: text}
	}
}

// wait has all steps of a restart wait.
func (f *fake) wait(reason api.Reason, text string) {
	for _, a := range []string{api.ActionRestartHost, api.ActionTryUpdate, api.ActionLeaveHost, api.ActionContinueUpdate, api.ActionReboot} {
		f.policy[a] = api.Admission{Answer: api.AdmitWait, Reason: reason, Text: text}
	}
}

// runFor ticks for that long, or until the host restarts.
func runFor(t *testing.T, p *program, f *fake, d time.Duration) {
	for end := p.uptime() + d; f.boots == 0 && p.uptime() < end; {
		p.tick(t.Context())
	}
}

func TestRestartWaitsForImport(t *testing.T) {
	for _, path := range []string{"try", "restart"} {
		p, f := onMirror(t)
		f.wait(api.ReasonBusy, importing)
		if got := post(t, p, path, http.StatusOK); !strings.Contains(got, importing) {
			t.Errorf("%s: the answer is %s", path, got)
		}
		runFor(t, p, f, 3*trial.Patience)
		if u := p.state(); f.boots+f.drains+f.left != 0 || u.Waits != "it waits while "+importing {
			t.Fatalf("%s: %d restarts, %d drains, %d handovers, %+v", path, f.boots, f.drains, f.left, u)
		}
		clear(f.policy)
		if runFor(t, p, f, time.Minute); f.boots != 1 || f.drains != 1 {
			t.Errorf("%s, after the import: %d restarts, %d drains, %+v", path, f.boots, f.drains, p.state())
		}
	}
}

func TestWaitForJobIsBounded(t *testing.T) {
	for _, path := range []string{"try", "restart"} {
		p, f := onMirror(t)
		f.wait(api.ReasonBusy, importing)
		post(t, p, path, http.StatusOK)
		runFor(t, p, f, trial.MaxCopy+2*trial.Patience)
		if u := p.state(); f.boots != 0 || u.Phase != api.UpdateStaged || !strings.HasSuffix(u.Last, importing) {
			t.Errorf("%s: %d restarts, %+v", path, f.boots, u)
		}
	}
}

// TestLastQuestion starts a job just before the reboot, and then forces the restart.
func TestLastQuestion(t *testing.T) {
	for _, path := range []string{"try", "restart"} {
		p, f := onMirror(t)
		f.asked = func(action string) {
			if action == api.ActionReboot {
				f.wait(api.ReasonBusy, importing)
			}
		}
		post(t, p, path, http.StatusOK)
		if runFor(t, p, f, time.Minute); f.boots != 0 || p.m.Tries != 0 || !strings.HasSuffix(p.state().Waits, importing) {
			t.Fatalf("%s: %d restarts, %+v", path, f.boots, p.state())
		}
		f.vms = []api.VM{{Name: "db", Role: "receiving"}} // A copy in progress doesn't hold it up either.
		post(t, p, "restart?force=1", http.StatusOK)
		if runFor(t, p, f, time.Minute); f.boots != 1 || f.told != "" {
			t.Errorf("%s, then forced: %d restarts, the loader has %q", path, f.boots, f.told)
		}
	}
}

// TestRollbackAndSilentDaemon has a failed trial wait, and then its daemon die.
func TestRollbackAndSilentDaemon(t *testing.T) {
	for reason, boots := range map[api.Reason]int{api.ReasonBusy: 1, api.ReasonOnlyCopy: 0} {
		p, f, _ := newProgram(t)
		p.m = trial.New(trial.State{Phase: trial.Trial, Slot: 1, Failed: true}, trial.Boot{Running: 1})
		f.wait(reason, "something")
		runFor(t, p, f, 2*trial.Patience)
		f.down = true
		if runFor(t, p, f, 30*time.Second); f.boots != 0 {
			t.Fatalf("%s: it has rolled back although the daemon may only be slow", reason)
		}
		if runFor(t, p, f, trial.Patience); f.boots != boots {
			t.Errorf("%s: %d restarts with a dead daemon, want %d", reason, f.boots, boots)
		}
	}
}

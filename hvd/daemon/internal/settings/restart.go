package settings

import (
	"context"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/daemon/internal/settings/hostset"
	"github.com/duet-ft/duet/hvd/daemon/internal/supervise"
)

// answerGrace lets the answer to a change leave before the restart ends its connection.
const answerGrace = 500 * time.Millisecond

// apply has the daemon restart with the staged settings: now, or when long work has ended. If VMs
// need this host, the settings stay staged until a user restarts it.
func (s *Service) apply(ctx context.Context) api.Admission {
	answer := s.cfg.Gate.Ask(ctx, admit.Request{Action: admit.ApplySettings})
	if answer.Allowed() {
		s.restartSoon(admit.ApplySettings)
	}
	s.await(answer)
	return answer
}

// await records what the restart waits for, if it does.
func (s *Service) await(answer api.Admission) {
	if waits := answer.Waits(); waits == "" {
		s.waits.Store(nil)
	} else if s.waits.Swap(&waits) == nil {
		s.cfg.Report.Log("the new settings wait while " + waits)
	}
}

// restartSoon restarts the daemon in a moment, if the policy still allows that action then.
func (s *Service) restartSoon(a admit.Action) {
	if !s.restarting.Swap(true) {
		s.restart <- a
	}
}

// Restarting reports whether the daemon is about to restart.
func (s *Service) Restarting() bool { return s.restarting.Load() }

// awaitRestart returns true when the daemon is to restart, and false when ctx ends.
func (s *Service) awaitRestart(ctx context.Context) bool {
	for tick := time.Tick(min(time.Second, s.cfg.Poll)); ; {
		select {
		case <-ctx.Done():
			return false
		case <-tick:
			if s.waits.Load() != nil {
				s.apply(ctx)
			}
		case action := <-s.restart:
			supervise.Sleep(ctx, answerGrace)
			// A VM or a job may have come meanwhile. The claim ends with the gate.
			answer, _ := s.cfg.Gate.Claim(ctx, admit.Request{Action: action}, admit.Claim{Condition: admit.Stopping})
			if answer.Allowed() {
				return true
			}
			s.await(answer)
			s.restarting.Store(false)
		}
	}
}

// restartToApply implements ops.RestartForSettings. If VMs need this host, it restarts as a whole,
// because that restart has them leave first.
func (s *Service) restartToApply(ctx context.Context) error {
	staged := locked(s.store, func(st *hostset.Store) bool { return len(st.Staged) > 0 })
	if staged && s.apply(ctx).Err() == nil {
		return nil
	}
	if err := s.cfg.Gate.Check(ctx, admit.RestartToApply); err != nil {
		return err
	}
	return s.cfg.Restart(ctx)
}

// watchFile restarts the daemon when somebody has repaired or created host.json by hand. A host that
// was paired may run VMs without that file, and then keeps its settings.
func (s *Service) watchFile(ctx context.Context) {
	for supervise.Sleep(ctx, s.cfg.Poll) {
		// The API writes and reloads the file under this lock, so its changes don't count.
		if !locked(s.store, func(*hostset.Store) bool { return s.cfg.Loaded.edited() }) || s.Restarting() {
			continue
		}
		problem, _ := s.cfg.Loaded.Problems()
		if problem == "" || len(s.cfg.Definitions()) > 0 || s.apply(ctx).Err() != nil {
			s.cfg.Report.Log("host.json has changed: it counts from the next start of this host on")
		}
	}
}

package settings

import (
	"context"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/daemon/internal/settings/hostset"
	"github.com/duet-ft/duet/hvd/daemon/internal/supervise"
)

const (
	// answerGrace lets the answer to a change leave before the restart ends its connection.
	answerGrace = 500 * time.Millisecond
	// refusalLimit is how long a waiting restart may be refused before it is left to the user. A VM
	// whose process is slow to answer, as on a host that is busy copying, counts as running.
	refusalLimit = 30 * time.Second
)

// apply restarts the daemon with the staged settings: now, or when long work has ended. If VMs need
// this host, the settings stay staged until a user restarts it.
func (s *Service) apply(ctx context.Context) api.Admission {
	answer := s.cfg.Gate.Ask(ctx, admit.Request{Action: admit.ApplySettings})
	s.follow(answer)
	return answer
}

// follow acts on the policy's answer to admit.ApplySettings.
func (s *Service) follow(answer api.Admission) {
	if answer.Allowed() {
		s.restartSoon(admit.ApplySettings)
	}
	s.setWaits(answer.Waits())
}

// setWaits records the long work that the restart waits for, or "" if it doesn't wait.
func (s *Service) setWaits(waits string) {
	was := locked(s.store, func(*hostset.Store) (was string) {
		was, s.store.waits = s.store.waits, waits
		return was
	})
	if was == "" && waits != "" {
		s.cfg.Report.Log("the new settings wait while " + waits)
	}
}

// waits returns what setWaits has recorded. The wait ends if nothing is left to apply, because a
// user has taken the change back.
func (s *Service) waits() string {
	problem, _ := s.cfg.Loaded.Problems()
	return locked(s.store, func(st *hostset.Store) string {
		if len(st.Staged) == 0 && problem == "" {
			s.store.waits = ""
		}
		return s.store.waits
	})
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
	for tick, unrefused := time.Tick(min(time.Second, s.cfg.Poll)), time.Now(); ; {
		select {
		case <-ctx.Done():
			return false
		case <-tick:
			if s.waits() == "" {
				unrefused = time.Now()
			} else if answer := s.cfg.Gate.Ask(ctx, admit.Request{Action: admit.ApplySettings}); answer.Err() == nil {
				unrefused = time.Now()
				s.follow(answer)
			} else if time.Since(unrefused) > refusalLimit {
				s.cfg.Report.Log("the new settings need duet host restart now: " + answer.Text)
				s.setWaits("")
			}
		case action := <-s.restart:
			answer := s.claimRestart(ctx, action)
			if answer.Allowed() {
				return true
			}
			s.setWaits(answer.Waits())
			s.restarting.Store(false)
		}
	}
}

// claimRestart asks the policy for the last time, since a VM or a job may have started meanwhile.
// After an undo or a move the settings in effect are useless, so a refusal is retried for a while.
func (s *Service) claimRestart(ctx context.Context, action admit.Action) api.Admission {
	for end := time.Now().Add(refusalLimit); ; {
		running := supervise.Sleep(ctx, answerGrace)
		// The restart discards the gate, and this claim with it.
		answer, _ := s.cfg.Gate.Claim(ctx, admit.Request{Action: action}, admit.Claim{Condition: admit.Stopping})
		if answer.Allowed() || action != admit.RevertSettings || !running || time.Now().After(end) {
			return answer
		}
	}
}

func (s *Service) hasStaged() bool {
	return locked(s.store, func(st *hostset.Store) bool { return len(st.Staged) > 0 })
}

// restartToApply implements ops.RestartForSettings. If VMs need this host, the updater reboots it,
// which moves them to the partner first.
func (s *Service) restartToApply(ctx context.Context) error {
	if s.hasStaged() && s.apply(ctx).Err() == nil {
		return nil
	}
	if err := s.cfg.Gate.Check(ctx, admit.RestartToApply); err != nil {
		return err
	}
	return s.cfg.Restart(ctx)
}

// watchFile restarts the daemon when somebody has repaired or created host.json by hand.
func (s *Service) watchFile(ctx context.Context) {
	for supervise.Sleep(ctx, s.cfg.Poll) {
		// The API writes and reloads the file under this lock, so its changes don't count.
		if !locked(s.store, func(*hostset.Store) bool { return s.cfg.Loaded.edited() }) || s.Restarting() {
			continue
		}
		problem, _ := s.cfg.Loaded.Problems()
		if problem == "" || s.cfg.Gate.Check(ctx, admit.RereadSettings) != nil || s.apply(ctx).Err() != nil {
			s.cfg.Report.Log("host.json has changed: it counts from the next start of this host on")
		}
	}
}

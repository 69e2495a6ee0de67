package trial

import (
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

// deadAfter is how long the daemon may be silent before its jobs count as lost.
const deadAfter = time.Minute

// Question returns the action to ask the daemon's admission policy about before each Tick. It is ""
// if no restart is pending, or if it is forced.
func (m *Machine) Question() string {
	switch {
	case m.Forced():
	case m.asIs || m.Phase == Trial && m.Failed:
		return api.ActionLeaveHost
	case m.Phase == Leaving || m.Phase == Restarting:
		return api.ActionContinueUpdate
	}
	return ""
}

// hear records the policy's answer. Without one the last answer holds, as the daemon may only be
// slow. A dead daemon must not prevent a rollback, so that answer expires. A wait for the only copy
// doesn't: the mirror has a process of its own, which may still serve the partner's VMs.
func (m *Machine) hear(answer api.Admission, now time.Duration) {
	switch {
	case m.Question() == "":
		m.policy = api.Admission{}
	case answer.Answer != "":
		m.policy, m.heard = answer, now
	case now-m.heard > deadAfter && m.policy.Reason != api.ReasonOnlyCopy:
		m.policy = api.Admission{}
	}
	m.missing = m.heldBy()
}

// heldBy describes what the policy has the restart wait for, and returns "" if there is nothing.
func (m *Machine) heldBy() string {
	waits := m.policy.Waits()
	if waits != "" && m.policy.Reason == api.ReasonBusy {
		return "it waits while " + waits
	}
	return waits
}

// progresses reports whether the host waits for something that takes long and ends by itself.
func (m *Machine) progresses(h Health) bool {
	waitsFor := func(r api.Reason) bool { return m.policy.Waits() != "" && m.policy.Reason == r }
	return !m.Forced() && (h.Copying || waitsFor(api.ReasonBusy) || h.Resyncing && waitsFor(api.ReasonOnlyCopy))
}

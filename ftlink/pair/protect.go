package pair

// notWanted is why a copy that could protect the VM is dropped, or not made.
var notWanted = cause{code: ReasonRunsUnprotected}

// Unprotected reports whether a user wants the VM to run without a secondary.
func (m *Machine) Unprotected() bool { return m.unprotected }

// unprotect has the VM run without a secondary, or lets it have one again.
func (m *Machine) unprotect(on bool) {
	if m.unprotected == on {
		return
	}
	m.unprotected = on
	if on {
		m.event(AboutCommand, ReasonRunsUnprotected, cause{})
		return
	}
	m.seedHold, m.seedWait, m.busy = 0, 0, backoff{}
	m.event(AboutCommand, ReasonProtectionWanted, cause{})
}

// unwanted says that a secondary, or one that is being made, is to be dropped. A
// volume that doesn't answer is waited for: without it effects would wait, too. So is
// the end of a switchover; whoever is live then drops the other one.
func (m *Machine) unwanted() bool { return m.unprotected && m.role != Pausing && !m.volumeLost() }

package pair

// WantsSecondary says that the VM runs here alone, and is seeded soon if the peer is ready.
func (m *Machine) WantsSecondary() bool {
	return m.role == Alone && !m.unprotected && !m.parked && !m.backsOff()
}

// AwaitsTurn says that only Admit is missing for a seeding; see Config.Queued.
func (m *Machine) AwaitsTurn() bool { return m.cfg.Queued && m.canSeed() }

package target

// registry has the registrations in memory. Target.mu guards it.
//
// PERSISTENT RESERVE OUT changes latest at once, and answers when that is saved. The changes that
// arrive during one save share the next. No answer tells of a state that a new leader might lack.
type registry struct {
	latest, saved *state
	changes       uint64 // that have led to latest
	savedChanges  uint64
	sequence      uint64 // of the saved record; 0: the store has none
	saving        bool
	failed        bool // the store may hold a newer state than saved
}

// save returns when the changes so far are durable.
func (t *Target) save() error {
	r := &t.registry
	t.mu.Lock()
	defer t.mu.Unlock()
	for want := r.changes; r.savedChanges < want; {
		if r.saving {
			t.changed.Wait()
			continue
		}
		s, changes, sequence := r.latest, r.changes, r.sequence
		r.saving = true
		t.mu.Unlock()
		sequence, err := t.writeRecord(s, sequence)
		t.mu.Lock()
		r.saving, r.failed, r.sequence = false, err != nil, sequence
		t.changed.Broadcast()
		if err != nil {
			return err
		}
		r.saved, r.savedChanges = s, changes
	}
	return nil
}

// checkAccess refuses a command that the reservation doesn't allow, before or after the changes
// that are being saved.
func (k *task) checkAccess() error {
	if k.op.access == unrestricted {
		return nil
	}
	if k.ordered() {
		if err := k.save(); err != nil {
			return err
		}
	}
	k.mu.Lock()
	latest, saved := k.registry.latest, k.registry.saved
	k.mu.Unlock()
	if latest.allows(k.port, k.op.access) && (saved == latest || saved.allows(k.port, k.op.access)) {
		return nil
	}
	if err := k.saveAside(); err != nil {
		return err
	}
	return statusConflict
}

// saveAside is save for a command whose outcome is decided. ORDERED commands don't wait for it:
// each fence has one, so simultaneous fences would otherwise flush one after the other.
func (k *task) saveAside() error {
	if !k.ordered() {
		k.mu.Lock()
		k.set.yield(k)
		k.mu.Unlock()
	}
	return k.save()
}

func (k *task) reserveIn() ([]byte, error) {
	k.mu.Lock()
	failed := k.registry.failed
	k.mu.Unlock()
	if failed || k.ordered() {
		if err := k.save(); err != nil {
			return nil, err
		}
	}
	k.mu.Lock()
	s := k.registry.saved
	k.mu.Unlock()
	return cut(s.report(k.cdb()[1]), be.Uint16(k.cdb()[7:]))
}

func (k *task) reserveSize() (out, more int, err error) {
	const listSize = 24
	cdb := k.cdb()
	switch action, scope := cdb[1], cdb[2]>>4; {
	case be.Uint32(cdb[5:]) != listSize:
		return 0, 0, senseBadCDB
	case action == actionRegister, action == actionRegisterIgnore, action == actionClear:
	case scope != 0, action == actionReserve && !kind(cdb[2]).valid():
		return 0, 0, senseBadCDB
	}
	out, err = k.exactly(listSize)
	return out, 0, err
}

func (k *task) reserveOut() ([]byte, error) {
	const specifyPorts = 0x08 // SPEC_I_PT
	if k.data[20]&specifyPorts != 0 {
		return nil, senseBadParameter
	}
	r := request{k.port, k.cdb()[1], kind(k.cdb()[2] & 0x0f), be.Uint64(k.data), be.Uint64(k.data[8:])}
	k.mu.Lock()
	before := k.registry.latest
	after, refusal := before.apply(r)
	if after != before {
		k.registry.latest = after
		k.registry.changes++
	}
	k.mu.Unlock()
	if err := k.saveAside(); err != nil {
		return nil, err
	}
	if after == before || r.action != actionPreemptAndAbort {
		return nil, refusal
	}
	aborts := func(port string) bool { return before.keys[port] != 0 && after.keys[port] == 0 }
	k.mu.Lock()
	defer k.mu.Unlock()
	for s := range k.sessions {
		if aborts(s.port) {
			s.cancel()
		}
	}
	return nil, k.awaitActive(func(o *task) bool { return aborts(o.port) && o.op != nil && o.op.access == writes })
}

package sim

import "time"

// beginImporting has the VM's disk still be imported, if it is so in this world.
func (w *World) beginImporting() {
	if v, host := w.volume, w.volume.importer; host < len(w.hosts) {
		v.keys[daemon+host], v.held, v.holder = 1, true, daemon+host
		w.hosts[host].importDisk()
	}
}

// nextImport has a host's daemon write to the volume for a while, as when a user imports a disk, and arranges for the next time.
func (w *World) nextImport() {
	w.inject('i', func() {
		host := w.rng.IntN(2)
		if p := w.hosts[host]; p != nil {
			w.did(moveImport, host, "host      %c imports a disk", 'a'+host)
			p.do(p.importDisk)
		}
	})
	if next := w.now + within(w.plan.times['i'], 100*time.Millisecond, 3*time.Second); next < w.faultTime+w.repairTime/2 {
		w.at(next, w.nextImport)
	}
}

// importDisk has the host's own session join those that may write, and leave in the end. For each part of the disk it
// changes the volume's table by COMPARE AND WRITE.
func (p *process) importDisk() {
	if p.importing {
		return
	}
	p.importing, p.parts = true, 1+p.w.rng.IntN(12)
	p.start(func(t *thread) {
		s := &session{t: t, daemon: true}
		for online := false; p.parts > 0; p.parts-- {
			p.updating = true
			if !online {
				p.w.order++
				s.login = p.w.order
				err := t.await(func(done func(error)) { p.w.volume.logIn(p, s.port(), s.login, done) })
				online = err == nil && s.Join(ctx) == nil
			}
			online = online && s.swapTable() == nil
			p.updating = false
			t.sleep(p.w.between(0, time.Second))
		}
		_ = s.Leave(ctx)
		p.importing = false
	})
}

// swapTable is a COMPARE AND WRITE of the volume's table.
func (s *session) swapTable() error {
	if worth, err := s.worthSwapping(nil, func([]byte) error { return s.run(reads, func() error { return nil }) }); !worth || err != nil {
		return err
	}
	return s.run(swaps, func() error { return nil })
}

// endImports has imports come to their end, in half of all cases: right behind a fence, which relies on the reservation that
// one of them may hold.
func (w *World) endImports() {
	for h, p := range w.hosts {
		if p == nil || p.parts <= 0 || p.updating || w.chance(50) {
			continue
		}
		p.parts = 0
		p.do(func() {
			p.start(func(t *thread) { _ = (&session{t: t, daemon: true, login: w.volume.login[daemon+h]}).Leave(ctx) })
		})
	}
}

// updates says whether a host's daemon is about to change the volume's table. It doesn't leave meanwhile.
func (w *World) updates(host int) bool { return w.hosts[host] != nil && w.hosts[host].updating }

package judge

import (
	"slices"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

// OneCopyFor is how long the status may say "protected" after a disk or the witness has failed.
const OneCopyFor = 10 * time.Second

// mirror works out which hosts must have a volume that is on their own disks. Where that depends on
// a race, neither must, until a host says how the race has ended.
type mirror struct {
	stale [2]bool // the other disk may have gone on alone
	sole  [2]bool // the disk has gone on alone, and needs no vote
}

// OnMirror tells the judge that the volume is mirrored on the hosts' disks. From then on it
// derives Host.NoVolume from the other facts.
func (j *Judge) OnMirror() { j.mirror = new(mirror) }

func (h Host) hasDisk() bool { return h.Up() && !h.BadDisk }

// whole reports whether the two disks can meet, which takes no witness.
func (f Facts) whole() bool { return f.Linked() && f.Hosts[0].hasDisk() && f.Hosts[1].hasDisk() }

func (f Facts) ailing() [2]bool { return [2]bool{f.Hosts[0].Ailing, f.Hosts[1].Ailing} }

// change notes new facts. covered says that they have met a protected VM.
func (m *mirror) change(f Facts, covered bool) {
	for n, h := range f.Hosts {
		m.stale[n] = m.stale[n] || h.Ailing
	}
	if f.whole() {
		m.sole = [2]bool{}
		return
	}
	for n, h := range f.Hosts {
		partner := f.Hosts[1-n]
		// A host without clients must leave the vote to its partner.
		wins := covered && h.hasDisk() && !h.NoWitness && !h.NoClients && partner.NoClients
		if partner.hasDisk() && (!partner.NoWitness || f.Linked()) && !m.sole[n] && !wins {
			m.stale[n] = true
		}
	}
}

// derive returns f with Host.NoVolume.
func (m *mirror) derive(f Facts) Facts {
	serves := func(n int) bool {
		h := f.Hosts[n]
		return h.hasDisk() && !h.Ailing && !m.stale[n] && (m.sole[n] || !h.NoWitness)
	}
	sound := f.whole() && f.ailing() == [2]bool{}
	for n := range f.Hosts {
		f.Hosts[n].NoVolume = !sound && !serves(n) && !(f.Linked() && serves(1-n))
	}
	return f
}

// twoCopies reports whether a mirror calls both disks current, which they stay while a replacement
// fills beside one of them.
func twoCopies(m api.Mirror) bool {
	filling := slices.ContainsFunc(m.Disks, func(d api.MirrorDisk) bool { return d.Replacement != "" })
	behind := slices.ContainsFunc(m.Disks, func(d api.MirrorDisk) bool { return d.State != api.DiskPaired })
	return m.State == api.MirrorMirrored || m.State == api.MirrorResyncing && filling && !behind
}

// mirrorStatus is Status for what a host says of the mirror.
func (j *Judge) mirrorStatus(asked time.Time, host int, s api.Status, protected bool) {
	m, f := j.mirror, j.facts
	oneCopy := !f.whole() || f.Hosts[0].NoWitness || f.Hosts[1].NoWitness
	switch said := s.Mirror; {
	case protected && (said == nil || !twoCopies(*said)):
		j.broken(3, "host %s calls the VM protected, and the mirror is %+v", s.Host.Name, said)
	case protected && oneCopy && asked.Sub(j.changed) > OneCopyFor:
		j.broken(3, "host %s calls the VM protected, although a disk or the witness is lost", s.Host.Name)
	case said == nil || len(said.Disks) == 0 || !asked.After(j.changed):
	case said.State == api.MirrorMirrored && f.whole():
		if asked.Sub(j.harmed) > NoticedWithin {
			m.stale = f.ailing()
		}
	case said.Disks[0].State == api.DiskSole:
		m.stale[host], m.stale[1-host], m.sole[host] = false, true, !f.whole()
	case said.Disks[0].State == api.DiskBehind:
		m.stale[host] = true
	}
	j.facts = m.derive(f)
}

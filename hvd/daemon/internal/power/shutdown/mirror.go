package shutdown

import "time"

// A host whose disk has the only current copy of a mirrored volume takes the volume with it. If it
// must go all the same, both hosts shut their guests down first. The partner then stays on, and the
// VMs start again when the volume is back.

// guardVolume decides what becomes of the shutdown of such a host.
func (m *Machine) guardVolume(f Facts, out *Output) {
	switch {
	case !f.OnlyCopy || !m.Going():
	case m.committed():
		m.TakesVolume = true
	default:
		m.Host, out.CalledOff = false, "running VMs need its disk, which has the only current copy of the volume"
	}
}

// evict shuts the guests of a host that stays on down, for as long as its partner wants that. A
// guest whose button is pressed is waited for: it would stay off if its host were unparked first.
func (m *Machine) evict(now time.Duration, f Facts, out *Output) {
	wanted := f.VolumeEnds || f.Partner != nil && f.Partner.Going() && f.Partner.TakesVolume
	if wanted && !m.Evicts {
		m.State, m.phase, m.since, m.guests = State{Evicts: true, Hold: Hold{Parked: true}}, Hold{}, now, nil
	}
	if !m.Evicts {
		return
	}
	if done := f.Told.Parked && m.endGuests(now, f, false, out); !wanted && (done || !m.Pressed) {
		m.Evicts = false
	}
}

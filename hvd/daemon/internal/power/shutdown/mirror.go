package shutdown

import "time"

// If a host has the only current disk of a mirror, the volume is lost when it powers off. When that
// can't be avoided, both hosts shut their guests down first. The partner then stays on, and the VMs
// start again when the volume is back.

// guardVolume cancels the shutdown of such a host if it can, and otherwise sets TakesVolume.
func (m *Machine) guardVolume(f Facts, out *Output) {
	switch {
	case !f.OnlyCopy || !m.Going():
	case m.committed():
		m.TakesVolume = true
	default:
		m.Host, out.CalledOff = false, "running VMs need its disk, which has the only current copy of the volume"
	}
}

// evict shuts down this host's guests while the partner is taking the volume away. Once a power
// button is pressed, the host stays parked until the guests are off, or they wouldn't restart.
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

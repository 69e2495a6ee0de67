package upkeep

import (
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

const (
	// Tries is after how many failed boots in a row a VM stays off.
	Tries = 5
	// A boot went well if the guest shows a sign of life when it has run for SettledAfter, or has been up for SettledUp. A guest that resets
	// itself, crashes or hangs before that has failed at boot. Its host's death is no failure of the guest's.
	SettledAfter = 3 * time.Minute
	SettledUp    = 30 * time.Second
)

// Newer says whether a record that was told takes the place of one's own.
func Newer(told, own api.GuestRecord) bool {
	return told.UUID == own.UUID && told.After(own)
}

// Stamp makes a changed record newer than all before it. epoch is that of the arbiter block, which grows when the VM changes hosts.
func Stamp(r *api.GuestRecord, epoch uint64) { r.Epoch, r.Serial = max(r.Epoch, epoch), r.Serial+1 }

// Asked notes that a user starts the VM: it waits for nothing, and has all its tries.
func Asked(r *api.GuestRecord) {
	*r = api.GuestRecord{UUID: r.UUID, Epoch: r.Epoch, Serial: r.Serial, Due: true}
}

// Stopped notes that a user has stopped the VM, or has done so although it was off. Either way the
// user knows of its last end, and wants it off.
func Stopped(r *api.GuestRecord) {
	*r = api.GuestRecord{UUID: r.UUID, Epoch: r.Epoch, Serial: r.Serial}
}

// Runs notes that the VM runs. If the record has it off, it was started by a host that didn't
// change the record: one of an older release, or one that had been shut down with it.
func Runs(r *api.GuestRecord) {
	if r.GivenUp {
		r.FailedBoots, r.GivenUp, r.LastWords = 0, false, ""
	}
	if r.LastEnd.State == api.EndOff {
		r.LastEnd.State = api.EndRestarted
	}
}

// Booted notes that there is a new guest.
func Booted(r *api.GuestRecord) {
	Runs(r)
	if r.LastEnd.State == api.EndPanicked { // that guest was lost with its host
		r.LastEnd.State = api.EndRestarted
	}
	*r = api.GuestRecord{UUID: r.UUID, Epoch: r.Epoch, Serial: r.Serial, FailedBoots: r.FailedBoots, LastEnd: r.LastEnd}
}

// note takes what a look has shown.
func note(rec *api.GuestRecord, r Rules, s Sight, lives bool) {
	rec.Agent = rec.Agent || s.AgentAnswered
	if rec.UpAtNS == 0 && (s.PortAnswered || r.Port == 0 && rec.Agent) {
		rec.UpAtNS = uint64(max(1, s.Clock))
	}
	if up, is := UpFor(*rec, s.Clock); lives && (s.Clock >= SettledAfter || is && up >= SettledUp) {
		rec.Settled, rec.FailedBoots = true, 0
	}
}

// UpFor says whether a guest was up, and for how long at that time of its clock.
func UpFor(r api.GuestRecord, clock time.Duration) (_ time.Duration, is bool) {
	return max(0, clock-time.Duration(r.UpAtNS)), r.UpAtNS != 0
}

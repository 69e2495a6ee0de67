package upkeep

import (
	"bytes"
	"strings"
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

	maxWords = 120 // bytes of LastWords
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

// Runs notes that the VM runs. If it was given up, a user has started it since, at a host that didn't tell.
func Runs(r *api.GuestRecord) {
	if r.GivenUp {
		r.FailedBoots, r.GivenUp, r.LastWords = 0, false, ""
	}
}

// Booted notes that there is a new guest.
func Booted(r *api.GuestRecord) {
	Runs(r)
	*r = api.GuestRecord{UUID: r.UUID, Epoch: r.Epoch, Serial: r.Serial, FailedBoots: r.FailedBoots}
}

// End is how a guest has ended that would be started again.
type End int

// The ends.
const (
	Reset   End = iota // by itself
	Crashed            // its machine couldn't go on
	Hung               // it is restarted, as the user wants
)

// Ended notes an end, and says whether it was a failed boot. If the record says GivenUp then, the VM is to stay off. console is the guest's last
// output.
func Ended(r *api.GuestRecord, how End, console []byte) (failed bool) {
	Runs(r)
	r.Due, r.Hung = how != Crashed, how == Hung
	if r.Settled {
		return false
	}
	if r.FailedBoots++; r.FailedBoots >= Tries {
		r.GivenUp, r.LastWords = true, LastWords(console)
	}
	return true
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

// LastWords is the line of a console's output that tells people most about a guest's end: why Linux has panicked, or else the last one.
func LastWords(console []byte) string {
	line := bytes.TrimSpace(console)
	if i := bytes.LastIndex(line, []byte("Kernel panic - ")); i >= 0 {
		line, _, _ = bytes.Cut(line[i:], []byte("\n"))
	}
	line = line[bytes.LastIndexByte(line, '\n')+1:]
	words := strings.Join(strings.FieldsFunc(string(line), func(r rune) bool { return r <= ' ' || r > '~' }), " ")
	return words[:min(len(words), maxWords)]
}

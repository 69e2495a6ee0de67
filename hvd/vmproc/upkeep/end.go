package upkeep

import (
	"bytes"
	"cmp"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
)

// End is how a guest has ended, as its host saw it.
type End struct {
	// Cause is pair.ReasonGuestShutdown or pair.ReasonGuestReset if the guest asked for its end,
	// and else a cause of api.GuestEnd.
	Cause    api.Reason
	At       time.Time
	Detail   string // the stop code or the host's error; empty: the console has the reason
	Console  []byte // the guest's last output
	Panicked bool   // the guest has reported a panic
	Leaving  bool   // as in Sight
}

// Outcome is what follows from an End.
type Outcome struct {
	Cause  api.Reason // End.Cause, or the panic that came before it
	Off    bool       // the VM stays off; else it boots again
	Failed bool       // it was a failed boot
	// Crashed means that nobody asked for the end, and that no event has reported it yet.
	Crashed bool
}

// Ended decides what follows from a guest's end, and notes that in the record.
//
//	end                             the VM      LastEnd
//	power-off                       stays off   cleared
//	reboot                          boots       unchanged
//	halt, nothing to boot           stays off   set
//	triple fault, hang, host fault  boots       set
//	any end after a panic           boots       set, with the panic as its cause
//
// After a panic the VM stays off if the guest powers off, or if a user was shutting it down. It
// also stays off in place of the boot that would follow the last of its Tries.
func Ended(r *api.GuestRecord, e End) Outcome {
	Runs(r)
	o := Outcome{Cause: e.Cause, Off: e.Cause == pair.ReasonGuestShutdown}
	if e.Panicked {
		o.Cause, o.Off = api.ReasonGuestPanic, o.Off || e.Leaving
	}
	o.Off = o.Off || o.Cause == api.ReasonGuestHalted || o.Cause == pair.ReasonGuestUnbootable
	hostFault := e.Cause == pair.ReasonCopyCrashed || e.Cause == api.ReasonKVMFailed
	r.Due, r.Hung, r.EndedBy = !o.Off && !hostFault, o.Cause == api.ReasonGuestHung, o.Cause
	if o.Failed = !o.Off && !r.Settled; o.Failed {
		r.FailedBoots++
	}
	if o.Failed && r.FailedBoots >= Tries {
		r.GivenUp, r.LastWords, o.Off = true, LastWords(e.Console), true
	}
	switch {
	case o.Cause == pair.ReasonGuestShutdown:
		r.LastEnd = api.GuestEnd{}
	case o.Cause == pair.ReasonGuestReset && !o.Off:
	default:
		known := e.Panicked && r.LastEnd.State == api.EndPanicked
		if !known {
			e.Cause = o.Cause
			r.LastEnd = e.Describe()
		}
		r.LastEnd.State = api.EndRestarted
		if o.Off {
			r.LastEnd.State = api.EndOff
		}
		o.Crashed = !known && !slices.Contains(haveOwnEvents, o.Cause)
	}
	return o
}

// haveOwnEvents are the causes that another event than api.ReasonGuestCrashed reports.
var haveOwnEvents = []api.Reason{pair.ReasonGuestReset, pair.ReasonGuestUnbootable, api.ReasonGuestHung}

// Panicked notes that the guest has reported a panic, and runs on. It returns false if the record
// has that already, as after a failover.
func Panicked(r *api.GuestRecord, e End) bool {
	if r.LastEnd.State == api.EndPanicked {
		return false
	}
	e.Cause = api.ReasonGuestPanic
	r.LastEnd = e.Describe()
	r.LastEnd.State = api.EndPanicked
	return true
}

// Describe returns the end as it is reported, without its state.
func (e End) Describe() api.GuestEnd {
	line := cmp.Or(LastWords([]byte(e.Detail)), LastWords(e.Console))
	return api.GuestEnd{At: e.At.UTC(), Cause: e.Cause, Line: line, Console: lastLines(e.Console)}
}

const (
	maxWords = 120 // bytes of LastWords
	// maxLines bounds lastLines, in bytes of JSON. The journal keeps 2 KiB of an event's values.
	maxLines = 1536
)

// LastWords is the line of a console's output that explains a guest's end best: why Linux has
// panicked, or else the last one.
func LastWords(console []byte) string {
	line := bytes.TrimSpace(console)
	marker := []byte("Kernel panic - ")
	if i := bytes.LastIndex(line, marker); i >= 0 {
		// Linux reports a panic before it repeats the line in brackets, so that may be incomplete.
		if first := bytes.LastIndex(line[:i], marker); first >= 0 && bytes.HasSuffix(line[:i], []byte("---[ end ")) {
			i = first
		}
		line, _, _ = bytes.Cut(line[i:], []byte("\n"))
		line, _, _ = bytes.Cut(line, []byte(" ]---"))
	}
	words := printable(line[bytes.LastIndexByte(line, '\n')+1:])
	return words[:min(len(words), maxWords)]
}

// lastLines returns as many of a console's last lines as fit into maxLines, without empty ones.
func lastLines(console []byte) string {
	const longest = 200 // bytes of a line, so that one always fits
	var lines []string
	room := maxLines
	for _, raw := range slices.Backward(bytes.Split(console, []byte("\n"))) {
		line := printable(raw)
		if line = line[:min(len(line), longest)]; line == "" {
			continue
		}
		room -= len(line) + len(`\n`)
		for _, escaped := range `"\<>&` {
			room -= strings.Count(line, string(escaped)) * len(`u0000`)
		}
		if room < 0 {
			break
		}
		lines = append(lines, line)
	}
	slices.Reverse(lines)
	return strings.Join(lines, "\n")
}

// controlSequence matches a terminal's commands, such as those for colours (ECMA-48, section 5.4).
var controlSequence = regexp.MustCompile(`\x1b\[[0-?]*[ -/]*[@-~]`)

// printable drops control sequences, and replaces each run of spaces and of anything but printable
// ASCII by one space.
func printable(line []byte) string {
	line = controlSequence.ReplaceAll(line, nil)
	return strings.Join(strings.FieldsFunc(string(line), func(r rune) bool { return r <= ' ' || r > '~' }), " ")
}

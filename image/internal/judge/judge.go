// Package judge decides whether a pair with one VM keeps its promises. It doesn't know what is
// being done to the pair. It is told what each host reaches and what the owner has decided, and
// what clients, the hosts and the CLI say.
//
//  1. No acknowledged write is lost, and two hosts never serve at once (writes.go).
//  2. If a host that may run the VM reaches clients and volume, they are served (service.go).
//  3. The status is true: "protected" survives a kill, and an outage isn't green (service.go).
//  4. Every job ends, all agree on how, and it leaves nothing behind. On a healthy pair it succeeds
//     (jobs.go).
//  5. A guest never runs on a disk that lacks what it has acknowledged since its boot. Data is lost
//     only after Duet has said so and the owner has agreed, and there is no false alarm (back.go).
//  6. Each backup and snapshot equals the disk of its moment (copies.go).
//  7. A block that any attached disk of a mirror holds is never lost or given up (sectors.go).
//  8. Both hosts' status, events, outages, alerts and metrics agree with each other, and a long
//     silence for the clients is listed as an outage (reports.go).
//
// On a mirror, what a host reaches follows from both disks, the witness and the past (mirror.go).
//
// # Place
//
// It is pure. TestOwnersAndFaults in image/internal/nativetest feeds it.
package judge

import (
	"fmt"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

// Host is what is wrong with a host.
type Host struct {
	Off, Hangs                   bool
	NoClients, NoVolume, NoCable bool // NoCable: the direct one
	// BadDisk and NoWitness are for a mirror: see [Judge.OnMirror].
	BadDisk, NoWitness bool
	// Ailing means that its disk works, but may be dropped at any moment, or hold up the volume.
	Ailing bool
	// Drained and Leaving are the owner's decisions. Leaving: it is being shut down or replaced.
	Drained, Leaving bool
}

// Up reports whether the host's programs run.
func (h Host) Up() bool { return !h.Off && !h.Hangs }

// Able reports whether the host could serve clients, and its owner lets it.
func (h Host) Able() bool {
	return h == Host{NoCable: h.NoCable, BadDisk: h.BadDisk, NoWitness: h.NoWitness, Ailing: h.Ailing}
}

// Facts are the circumstances of a pair. The zero value is a healthy one.
type Facts struct {
	Hosts   [2]Host
	Stopped bool // the owner has stopped the VM
}

// Linked reports whether the hosts reach each other, on either network.
func (f Facts) Linked() bool {
	a, b := f.Hosts[0], f.Hosts[1]
	return a.Up() && b.Up() && (!a.NoCable && !b.NoCable || !a.NoClients && !b.NoClients)
}

// Violation is a broken promise.
type Violation struct {
	Rule int
	Text string
}

// Error implements error.
func (v *Violation) Error() string { return fmt.Sprintf("rule %d: %s", v.Rule, v.Text) }

// Counts show that the rules had something to judge.
type Counts struct {
	Writes, Boots, Probes int
	Kills                 int // of a protected VM's host, which the VM has survived
	Green                 int // statuses
	Compared              int // sets of a host's reports
	Listed                int // silences for which an outage was listed
	Stranded              int // outages that Judge.stranded has excused
	Jobs                  int
	Undisturbed           int // jobs that had to succeed
	Copies                int // that were read
	PutBacks              int
	Reads                 int           // of data that the guest wrote long ago
	Longest               time.Duration // that clients waited while service was due
}

// Judge watches one pair. Times must come from one clock.
type Judge struct {
	Counts Counts

	facts           Facts
	changed, harmed time.Time // when the facts last changed, and when for the worse
	verdict         error

	clients []client
	boot    string    // the guest's boot ID
	served  time.Time // when a client last got an answer
	proven  time.Time // when the newest request was sent that was answered
	turns   []turn
	writes  []write // since the last BeginCopy

	back    back
	decided time.Time // when the owner last ended it
	alarmed [2]bool

	views     [2]api.VMStatus
	notGreen  [2]time.Time // when a host's status last wasn't green
	twoLive   time.Time    // since when both hosts say that they run the VM
	due       time.Time    // since when clients have to be served
	protected bool         // by a status that has had time to notice the last harm
	covered   bool         // the last harm met a protected VM
	killed    bool         // that harm was a kill, and no client was answered since
	safe      bool         // the guest must not restart: it was protected, and met at most one harm since
	excused   bool         // the present outage is counted in Counts.Stranded

	spells  [2]spell
	silence silence
	// unlisted describes a silence without an outage. It is reported when a client is served again,
	// so that a silence that goes on counts against rule 2.
	unlisted string

	jobs    map[string]ending
	calm    time.Time // since when the pair is healthy and undisturbed; zero: it isn't
	stirred time.Time
	reading bool
	mirror  *mirror // nil on an external target
}

// New judges a healthy pair whose clients have written nothing yet.
func New(now time.Time, clients int) *Judge {
	return &Judge{changed: now, due: now, served: now, clients: make([]client, clients), jobs: map[string]ending{}}
}

// Err is the first Violation, or nil.
func (j *Judge) Err() error { return j.verdict }

func (j *Judge) broken(rule int, format string, args ...any) {
	if j.verdict == nil {
		j.verdict = &Violation{rule, fmt.Sprintf(format, args...)}
	}
}

// Facts are the present ones.
func (j *Judge) Facts() Facts { return j.facts }

// Repair takes facts that are no worse than those before.
func (j *Judge) Repair(now time.Time, f Facts) {
	if f.Hosts != j.facts.Hosts {
		j.Disturb(now)
	}
	if j.mirror != nil {
		j.mirror.change(f, j.covered)
		f = j.mirror.derive(f)
	}
	j.facts, j.changed, j.due = f, now, now
}

// Harm takes facts that are worse, or the same ones after a program was killed.
func (j *Judge) Harm(now time.Time, f Facts) {
	if !f.Stopped || j.facts.Stopped { // a job that needs the VM stopped may follow
		j.Disturb(now)
	}
	was := j.facts.Hosts
	j.covered = j.protected && was[0].Able() && was[1].Able()
	j.killed = j.protected && f.Hosts[0].Off != f.Hosts[1].Off
	j.safe = (j.covered || j.killed) && !f.Stopped && !(f.Hosts[0].Off && f.Hosts[1].Off)
	j.protected, j.harmed = false, now
	if j.mirror != nil && j.mirror.derive(f) == j.facts && f.whole() && j.mirror.stale == f.ailing() {
		j.mirror.stale = [2]bool{true, true} // either may have lost its mirror's process
	}
	j.Repair(now, f)
}

package continuity

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/internal/stamp"
	"github.com/duet-ft/duet/hvd/volume"
)

// maxVolumes is how many volumes a host remembers, for an owner who returns to an earlier one.
const maxVolumes = 4

type Config struct {
	Path string        // of the file
	Poll time.Duration // how often Check is called
	Now  func() time.Time
	// Unit returns the volume's address.
	Unit func() string
	// Halted reports whether no process of a VM can write.
	Halted func(ctx context.Context, vm string) bool
	// Stalled reports whether the volume is unreachable, and then returns this host's replicas.
	Stalled func(context.Context) ([]Replica, bool)
	// Exchange sends the records to the partner's Ledger.Exchange, and returns its answer.
	Exchange func(context.Context, Message) (Message, error)
	// Wake requests a call of Check soon.
	Wake func()
	Emit func(reason api.Reason, values ...any)
	Log  func(line string)
}

// Ledger is what this host remembers of its volume. Its methods may be called concurrently.
type Ledger struct {
	cfg  Config
	news chan struct{} // wakes Run

	checking sync.Mutex // is held while the record of the present volume is replaced
	login    login
	verified map[string]bool // see survey.verified

	sampling sync.Mutex

	keeping sync.Mutex // is held while the file is written
	saved   Records
	savedAt time.Time

	mu          sync.Mutex
	own, theirs Records // they are replaced, never changed
	reports     map[int]Slot
	last        *survey // nil until the first Check, and after one that failed
	id          string  // of the volume that was checked last
	verdict     Verdict
}

// login identifies one login to the target.
type login struct {
	v *volume.Volume
	n uint64
}

func loginOf(v *volume.Volume) login {
	if b, ok := v.Blocks().(interface{ Logins() uint64 }); ok {
		return login{v, b.Logins()}
	}
	return login{v: v}
}

// New returns a Ledger with the records from Config.Path.
func New(cfg Config) *Ledger {
	l := &Ledger{cfg: cfg, news: make(chan struct{}, 1), reports: map[int]Slot{}}
	l.load()
	return l
}

func (l *Ledger) known(v *volume.Volume) (own, theirs Record) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.own[v.ID().String()], l.theirs[v.ID().String()]
}

// Check reads a volume's contents, and compares the volume with both hosts' records. If it lacks
// nothing, its present state becomes this host's record.
func (l *Ledger) Check(ctx context.Context, v *volume.Volume) (volume.Contents, error) {
	l.checking.Lock()
	defer l.checking.Unlock()
	s, err := l.check(ctx, v)
	l.mu.Lock()
	l.last = s
	l.mu.Unlock()
	if err != nil {
		l.notify() // the next event may be a power cut
		return volume.Contents{}, err
	}
	return s.Contents, nil
}

func (l *Ledger) check(ctx context.Context, v *volume.Volume) (*survey, error) {
	if now := loginOf(v); now != l.login {
		l.exchange(ctx) // The partner may know more, if this host was off.
		l.login, l.verified = now, map[string]bool{}
	}
	l.mu.Lock()
	reports, was := maps.Clone(l.reports), l.verdict
	l.mu.Unlock()
	own, theirs := l.known(v)
	s, err := read(ctx, v, max(own.Era, theirs.Era))
	if err != nil {
		return nil, err
	}
	s.verified = l.verified
	if was.Outdated != nil || len(s.verified) > 4*volume.MaxVMs {
		clear(s.verified)
	}
	unit, before := l.cfg.Unit(), own
	own, verdict, err := s.judge(ctx, s.withReports(own, reports), theirs, unit)
	if err != nil {
		return nil, err
	}
	if was.Outdated != nil { // By now this host's record includes the partner's loss.
		verdict.Sudden = verdict.Outdated != nil && was.Sudden
	}
	if verdict.Outdated == nil {
		own = own.next(s, unit, l.cfg.Now().UTC())
	}
	l.store(v.ID().String(), own)
	l.mu.Lock()
	l.id, l.verdict = v.ID().String(), verdict
	maps.DeleteFunc(l.reports, func(n int, r Slot) bool { return r.Lacks == reports[n].Lacks })
	l.mu.Unlock()
	l.announce(was, verdict, before.Era < own.Era)
	if differ(before, own) || (was.Outdated == nil) != (verdict.Outdated == nil) {
		l.notify()
	}
	return s, nil
}

// withReports adds the losses that processes have reported to r, but for those of an earlier era.
func (s *survey) withReports(r Record, reports map[int]Slot) Record {
	slots := map[int]Slot{}
	for n, p := range reports {
		if p.Lacks.Era < s.era {
			continue
		}
		if r.Era < s.era {
			r = Record{Era: s.era, Unit: r.Unit}
		}
		if known := r.Slots[n]; known.UUID == p.UUID {
			known.Lacks = p.Lacks
			p = known
		}
		slots[n] = p
	}
	return r.with(slots)
}

func (l *Ledger) announce(was, now Verdict, accepted bool) {
	switch {
	case now.Outdated != nil && was.Outdated == nil:
		l.cfg.Emit(api.ReasonVolumeOutdated, "detail", now.Outdated.Text)
	case now.Outdated == nil && was.Outdated != nil && !accepted:
		l.cfg.Emit(api.ReasonVolumeCurrent)
	case now.Outdated == nil && !now.Known:
		l.cfg.Emit(api.ReasonVolumeUnchecked)
	}
}

func (l *Ledger) store(id string, r Record) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.put(id, r)
}

// put is store with l.mu held.
func (l *Ledger) put(id string, r Record) {
	all := Records{}
	maps.Copy(all, l.own)
	delete(all, id)
	newest := slices.SortedFunc(maps.Keys(all), func(a, b string) int { return all[b].Since.Compare(all[a].Since) })
	for _, old := range newest[min(len(newest), maxVolumes-1):] {
		delete(all, old)
	}
	all[id] = r
	l.own = all
}

// Replica is a running VM's replica, with the writes that it knows the volume to hold.
type Replica struct {
	Definition volume.Definition `json:"definition"`
	Proof      *stamp.Proof      `json:"proof"` // nil if its process doesn't answer
}

// Compare checks a volume against the records and the replicas' proofs, without writing to it. It
// first updates and saves the records, since the host may restart with that volume next.
func (l *Ledger) Compare(ctx context.Context, v *volume.Volume, unit string, replicas []Replica) (Verdict, error) {
	l.exchange(ctx)
	l.recall(ctx)
	l.save(false)
	own, theirs := l.known(v)
	s, err := read(ctx, v, max(own.Era, theirs.Era))
	if err != nil {
		return Verdict{}, err
	}
	_, verdict, err := s.judge(ctx, own, theirs, unit)
	if err != nil {
		return verdict, err
	}
	for _, r := range replicas {
		carries, err := s.carries(ctx, r)
		if err != nil {
			return verdict, err
		}
		if carries {
			continue
		}
		if verdict.Outdated == nil {
			verdict.Outdated = &api.Outdated{Text: "The volume lacks the last writes of running VMs"}
		}
		if name := r.Definition.Name; !slices.Contains(verdict.Outdated.VMs, name) {
			verdict.Outdated.VMs = append(verdict.Outdated.VMs, name)
		}
		verdict.Interrupted = append(verdict.Interrupted, r.Definition.Name)
	}
	return verdict, nil
}

// carries reports whether a replica could continue on the volume.
func (s *survey) carries(ctx context.Context, r Replica) (bool, error) {
	vm := s.vms[r.Definition.Slot]
	if vm == nil || r.Proof == nil || vm.def.UUID != r.Definition.UUID || !slices.Equal(vm.def.Disks, r.Definition.Disks) {
		return false, nil
	}
	f, err := vm.store.Check(ctx, *r.Proof)
	return f.Lacks == nil, err
}

// Report records the writes that a VM's process found missing on the volume before it ended.
func (l *Ledger) Report(def volume.Definition, lacks stamp.Proof) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.reports[def.Slot] = Slot{VM: def.Name, UUID: def.UUID, Lacks: &lacks}
	l.cfg.Wake()
}

// Reported is true from a VM's Report until the Check that judges it.
func (l *Ledger) Reported(vm string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.ContainsFunc(slices.Collect(maps.Values(l.reports)), func(s Slot) bool { return s.VM == vm })
}

// Proof returns what a VM's new process must find on the volume.
func (l *Ledger) Proof(def volume.Definition) stamp.Proof {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := l.own[l.id]
	if slot := r.Slots[def.Slot]; slot.UUID == def.UUID {
		return stamp.Proof{Era: r.Era, Mark: slot.Mark}
	}
	return stamp.Proof{Era: r.Era}
}

// Verdict returns the result of the last successful Check.
func (l *Ledger) Verdict() Verdict {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.verdict
}

// Refusal returns why nothing may be started or changed on the volume, or nil.
func (l *Ledger) Refusal() *api.Error {
	o := l.Verdict().Outdated
	if o == nil {
		return nil
	}
	return api.Refusef(http.StatusConflict, api.ReasonVolumeOutdated, "t%s; bring the newer data back, or give it up: duet volume accept", o.Text[1:])
}

// Accept gives up the data that the volume lacks, for both hosts, and returns the verdict on it.
// With always, it voids the partner's record even if no loss is known. Check must follow.
func (l *Ledger) Accept(ctx context.Context, v *volume.Volume, always bool) (Verdict, error) {
	l.checking.Lock()
	defer l.checking.Unlock()
	s, err := l.check(ctx, v)
	verdict := l.Verdict()
	if err != nil || verdict.Outdated == nil && !always {
		return verdict, err
	}
	own, _ := l.known(v)
	if err := stamp.WriteEra(ctx, v.Blocks(), v.EraLBA(), max(s.era, own.Era)+1); err != nil {
		return verdict, err
	}
	own.Unit = l.cfg.Unit() // This host may never have found the volume complete.
	l.store(v.ID().String(), own)
	if verdict.Outdated != nil {
		l.cfg.Emit(api.ReasonVolumeAccepted, "detail", verdict.Outdated.Text)
	}
	return verdict, nil
}

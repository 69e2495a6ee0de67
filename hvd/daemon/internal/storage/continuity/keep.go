package continuity

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"os"
	"reflect"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/durable"
	"github.com/duet-ft/duet/hvd/internal/stamp"
)

// savePolls is the number of polls between two saves of running VMs' stamps. That is once a minute,
// which a small boot disk endures. Everything else is saved at once.
const savePolls = 20

// exchangeLimit bounds the wait for a partner that hangs, which delays VMs after a login.
const exchangeLimit = time.Second

// Message is what the hosts send each other.
type Message struct {
	Records  Records `json:"records"`
	Outdated bool    `json:"outdated,omitempty"` // the sender's volume is outdated
}

func (l *Ledger) load() {
	b, err := os.ReadFile(l.cfg.Path)
	if err == nil {
		err = json.Unmarshal(b, &l.saved)
	}
	if err == nil {
		l.own = l.saved
	} else if !errors.Is(err, fs.ErrNotExist) {
		l.cfg.Log("what this host remembered of the volume is lost: " + err.Error())
	}
}

func (l *Ledger) notify() {
	select {
	case l.news <- struct{}{}:
	default:
	}
}

// Run takes samples of stopped VMs, informs the partner and saves the records, until ctx ends.
func (l *Ledger) Run(ctx context.Context) {
	tick := time.NewTicker(l.cfg.Poll)
	defer tick.Stop()
	var sampling sync.WaitGroup
	defer sampling.Wait()
	for {
		select {
		case <-ctx.Done():
			l.recall(context.WithoutCancel(ctx))
			l.save(true)
			return
		case <-tick.C:
		case <-l.news:
		}
		if l.sampling.TryLock() { // its flush may take a minute
			sampling.Go(func() {
				defer l.sampling.Unlock()
				l.sample(ctx)
				l.save(false)
			})
		}
		l.recall(ctx)
		l.save(false)
		l.exchange(ctx)
	}
}

// recall records the proofs of both hosts' replicas while the volume is unreachable, as their
// processes may end. Only a primary knows the last writes, and its host may not be the first to
// use a copy of the volume.
func (l *Ledger) recall(ctx context.Context) {
	replicas, stalled := l.cfg.Stalled(ctx)
	l.mu.Lock()
	defer l.mu.Unlock()
	if r, known := l.own[l.id]; known && stalled {
		l.put(l.id, r.withReplicas(replicas, l.theirs[l.id]))
	}
}

// Flush samples stopped VMs and saves the records, before the host is switched off.
func (l *Ledger) Flush(ctx context.Context) {
	l.save(true)
	l.sample(ctx)
	l.save(true)
}

// differ reports whether two records differ in more than the progress of running VMs.
func differ(a, b Record) bool {
	still := func(r Record) Record {
		slots := map[int]Slot{}
		for n, s := range r.Slots {
			if s.Runs {
				s.Mark = stamp.Mark{}
			}
			slots[n] = s
		}
		return r.with(slots)
	}
	return !reflect.DeepEqual(still(a), still(b))
}

func (l *Ledger) save(now bool) {
	l.keeping.Lock()
	defer l.keeping.Unlock()
	l.mu.Lock()
	own := l.own
	now = now || l.last == nil || l.verdict.Outdated != nil || differ(own[l.id], l.saved[l.id]) || l.cfg.Now().Sub(l.savedAt).Abs() >= savePolls*l.cfg.Poll
	l.mu.Unlock()
	if !now || reflect.DeepEqual(own, l.saved) {
		return
	}
	b, err := json.Marshal(own)
	if err == nil {
		err = durable.WriteFile(l.cfg.Path, b)
	}
	if err != nil {
		l.cfg.Log("how far the volume has come isn't saved: " + cause(err).Error())
		return
	}
	l.saved, l.savedAt = own, l.cfg.Now()
}

// cause drops the name of a temporary file, which is new each time.
func cause(err error) error {
	if inner := errors.Unwrap(err); inner != nil {
		return inner
	}
	return err
}

func (l *Ledger) message() Message {
	l.mu.Lock()
	defer l.mu.Unlock()
	return Message{l.own, l.verdict.Outdated != nil}
}

func (l *Ledger) exchange(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, exchangeLimit)
	defer cancel()
	if theirs, err := l.cfg.Exchange(ctx, l.message()); err == nil { // 0.3.0 lacks this call.
		l.receive(theirs)
	}
}

// Exchange stores the partner's records, and returns this host's with its replicas' latest proofs.
func (l *Ledger) Exchange(ctx context.Context, theirs Message) Message {
	l.receive(theirs)
	// A process that hangs must not make the partner's call time out.
	ctx, cancel := context.WithTimeout(ctx, exchangeLimit/2)
	defer cancel()
	l.recall(ctx)
	return l.message()
}

func (l *Ledger) receive(theirs Message) {
	l.mu.Lock()
	defer l.mu.Unlock()
	was, now := l.theirs[l.id], theirs.Records[l.id]
	l.theirs = theirs.Records
	if differ(was, now) && (was.Unit == "" || theirs.Outdated || l.verdict.Outdated != nil || now.Era != was.Era) {
		l.cfg.Wake()
	}
}

// sample takes samples of the VMs that the last Check found stopped.
func (l *Ledger) sample(ctx context.Context) {
	l.mu.Lock()
	s, id, outdated := l.last, l.id, l.verdict.Outdated != nil
	r := l.own[id]
	l.mu.Unlock()
	if s == nil || outdated {
		return
	}
	due := maps.Clone(s.vms)
	maps.DeleteFunc(due, func(n int, vm *surveyed) bool { return !vm.needsRest(r.Slots[n]) || !l.cfg.Halted(ctx, vm.def.Name) })
	// Samples of a target's cache would cause a false alarm after its power cut.
	before := loginOf(s.v)
	if len(due) == 0 || s.v.Blocks().Sync(ctx) != nil {
		return
	}
	rests := map[int]Rest{}
	for n, vm := range due {
		if rest, ok, err := vm.rest(ctx, r.Slots[n]); ok && err == nil {
			rests[n] = rest
		}
	}
	l.checking.Lock()
	defer l.checking.Unlock()
	if loginOf(s.v) != before || l.login != before || l.Verdict().Outdated != nil {
		return // they may be of another state of the volume
	}
	now, _ := l.known(s.v)
	slots := map[int]Slot{}
	for n, rest := range rests {
		if slot := now.Slots[n]; slot.UUID == due[n].def.UUID && now.Era == r.Era {
			slot.Rest, l.verified[rest.key(n)] = rest, true
			slots[n] = slot
		}
	}
	l.store(id, now.with(slots))
}

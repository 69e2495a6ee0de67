package matrix

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/internal/modelguest"
	"github.com/duet-ft/duet/image/load"
	"github.com/duet-ft/duet/image/pairlab"
)

var (
	// processesKilled is processKilled for all VMs of a native host.
	processesKilled = Fault{
		Name: "processes-killed", heal: nothing,
		apply: func(_ context.Context, r *rig, host string) (err error) {
			for _, guest := range r.Guests() {
				err = errors.Join(err, r.Host(host).KillVM(guest.GuestName()))
			}
			return err
		},
	}
	// fatal are faults that cost a host its VMs. The daemon survives the first three, and so do its
	// leaks.
	fatal = []Fault{processesKilled, named("host-frozen", frozen(0)), networkCut, daemonKilled, killed}
	// besides are faults that come on top. Those that may end the protection come only after the fatal
	// one: no VM survives the death of its only copy.
	besides = []struct {
		Fault
		early bool
	}{
		{linkCut, true},
		{linkCutFrom, true},
		{linkSlow, true},
		{volumeSlow, true},
		{linkLossy, false},
		{volumeStalled, false},
		{volumeCut, false},
		{volumeBusy, false},
		{volumeBroken, false},
		{volumeFull, false},
	}
)

func named(name string, f Fault) Fault {
	f.Name = name
	return f
}

// roundHangs is after how long a round of random faults counts as hung.
const roundHangs = 5 * time.Minute

// randomSoak is a native pair whose guests all have clients.
type randomSoak struct {
	guests  []*Trial
	rig     *rig
	rng     *rand.Rand
	count   int                 // of failovers
	outages map[string][]outage // of those that met no other fault, by their cause
}

// outage is one VM's at one failover: how long its client waited, and how long after the detection
// of the fault the guest ran and the client was answered.
type outage struct{ client, live, answered time.Duration }

// SoakRandomly has the guests of a native pair fail over that often, under random faults on top of
// each other. It fails if anything is lost, or if the hosts' programs use more and more. The report
// has the outages.
func SoakRandomly(ctx context.Context, pair *pairlab.Pair, seed uint64, failovers int, log func(string)) (report string, err error) {
	s := &randomSoak{rng: rand.New(rand.NewPCG(seed, 0)), outages: map[string][]outage{}}
	for n, guest := range pair.Guests() {
		// One client for each, so that two cores have time left, and outages aren't those of a full
		// computer.
		clients, err := load.Start(ctx, load.Config{Dial: guest.DialBackingOff, Clients: 1, Slots: loadSlots, Shared: 1})
		if err != nil {
			return "", err
		}
		defer clients.Close()
		t, err := New(ctx, guest, clients, log)
		if err := errors.Join(err, guest.SetLoad(ctx, modelguest.Load{Pages: 1, Blocks: one(n == 0)})); err != nil {
			return "", err
		}
		s.guests, s.rig = append(s.guests, t), t.rig
	}
	var used growth
	for s.count < failovers {
		warm, faults := s.count >= failovers/2, fatal
		if warm {
			faults = fatal[:3]
		}
		story, primary, err := s.round(ctx, faults[s.rng.IntN(len(faults))])
		if err != nil {
			return "", fmt.Errorf("seed %d, after %d failovers: %s: %w", seed, s.count, story, err)
		}
		lines, err := used.note(ctx, s.guests[0], primary, warm)
		if err != nil {
			return "", err
		}
		log(fmt.Sprintf("%d failovers: %s%s", s.count, story, lines))
	}
	if pair.Mirrored() {
		err = pair.CompareDisks(ctx)
	}
	return s.report(), errors.Join(err, used.err())
}

// round has the host with the most VMs lose them, and waits until all are protected again. primary
// is the first guest's then.
func (s *randomSoak) round(ctx context.Context, f Fault) (story, primary string, err error) {
	ctx, cancel := context.WithTimeout(ctx, roundHangs)
	defer cancel()
	runs, err := s.shuffle(ctx)
	if err != nil {
		return "", "", err
	}
	victim := slices.MaxFunc(pairlab.Names[:], func(a, b string) int { return len(runs[a]) - len(runs[b]) })
	story = fmt.Sprintf("%s on %s", f.Name, victim)
	const lead = 300 * time.Millisecond
	var others sync.WaitGroup
	errs := make([]error, s.rng.IntN(3))
	for i := range errs {
		b, host := besides[s.rng.IntN(len(besides))], pairlab.Names[s.rng.IntN(2)]
		from, lasts := time.Duration(s.rng.Int64N(int64(3*lead))), time.Duration(s.rng.Int64N(int64(2*time.Second)))
		if !b.early {
			from += lead
		}
		story += fmt.Sprintf(", %s on %s from %d ms for %d ms", b.Name, host, (from - lead).Milliseconds(), lasts.Milliseconds())
		others.Go(func() {
			errs[i] = errors.Join(pairlab.Sleep(ctx, from), b.apply(ctx, s.rig, host), pairlab.Sleep(ctx, lasts), b.heal(ctx, s.rig, host))
		})
	}
	if len(errs) > 0 {
		err = pairlab.Sleep(ctx, lead)
	}
	outages, failed := s.failOver(ctx, f, victim, runs[victim])
	if s.count += len(outages); len(errs) == 0 {
		s.outages[f.Name] = append(s.outages[f.Name], outages...)
	}
	if err = errors.Join(err, failed); err == nil {
		err = f.heal(ctx, s.rig, victim)
	}
	others.Wait()
	if err := errors.Join(err, errors.Join(errs...)); err != nil {
		return story, "", err
	}
	primary, err = s.check(ctx)
	return story, primary, err
}

// shuffle switches a guest or none over, so that hosts have primaries and secondaries side by side.
// It returns what protected does.
func (s *randomSoak) shuffle(ctx context.Context) (map[string][]*Trial, error) {
	runs, err := s.protected(ctx)
	if host := pairlab.Names[s.rng.IntN(2)]; err == nil && len(runs[host]) > 0 {
		if err := s.rig.API(host).Switchover(ctx, runs[host][0].rig.GuestName()); err != nil {
			s.guests[0].log(err.Error()) // it may be given up, on a busy computer
		}
		return s.protected(ctx)
	}
	return runs, err
}

// protected waits until all guests are, and returns them by their primaries.
func (s *randomSoak) protected(ctx context.Context) (map[string][]*Trial, error) {
	if s.rig.Mirrored() {
		if _, err := s.rig.WaitMirrored(ctx); err != nil {
			return nil, err
		}
	}
	runs := map[string][]*Trial{}
	for _, t := range s.guests {
		primary, err := t.rig.WaitProtected(ctx)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", t.rig.GuestName(), err)
		}
		runs[primary] = append(runs[primary], t)
	}
	return runs, nil
}

// failOver applies a fatal fault, and waits until the other host has taken the victim's guests.
func (s *randomSoak) failOver(ctx context.Context, f Fault, victim string, guests []*Trial) (outages []outage, err error) {
	for _, t := range guests {
		t.load.Window()
	}
	begun := time.Now()
	if err := f.apply(ctx, s.rig, victim); err != nil {
		return nil, err
	}
	for _, t := range guests {
		var vm api.VM
		// The clients first: to ask the host meanwhile would take its time.
		err := errors.Join(t.answered(ctx), t.until(ctx, t.rig.GuestName()+" to be taken over", func(ctx context.Context) (bool, string) {
			vm, err = t.look(ctx, s.rig.Peer(victim))
			return err == nil && vm.Live, pairlab.Describe(vm, err)
		}), t.answered(ctx))
		if err != nil {
			return nil, err
		}
		if f := vm.Failover; f != nil && f.At.After(begun) { // else it was a switchover
			w, live := t.load.Window(), (f.LiveMS-f.DetectionMS)*float64(time.Millisecond)
			outages = append(outages, outage{w.Gap, time.Duration(live), w.GapEnd.Sub(f.At)})
		}
	}
	return outages, nil
}

// check waits for the protection, and checks what must hold for each guest. It returns the first
// one's primary.
func (s *randomSoak) check(ctx context.Context) (primary string, err error) {
	for _, t := range slices.Backward(s.guests) {
		if primary, err = t.rig.WaitProtected(ctx); err == nil {
			err = errors.Join(t.alive(ctx), t.intact(ctx))
		}
		if err != nil {
			return "", fmt.Errorf("%s: %w", t.rig.GuestName(), err)
		}
	}
	for _, host := range pairlab.Names {
		if events, err := s.rig.Divergences(ctx, host); err != nil || len(events) > 0 {
			return "", fmt.Errorf("divergences on host %s: %v, %v", host, events, err)
		}
	}
	return primary, nil
}

// report is a table of the outages.
func (s *randomSoak) report() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%d failovers of %d VMs. Of those that met no other fault, median and 99th percentile in ms:\n", s.count, len(s.guests))
	fmt.Fprintf(&b, "%-18s %5s %13s %13s %13s %13s", "fault", "count", "client waits", "detection", "then, live", "then, client")
	all := slices.Concat(slices.Collect(maps.Values(s.outages))...)
	row := func(name string, list []outage) {
		fmt.Fprintf(&b, "\n%-18s %5d", name, len(list))
		for _, of := range []func(outage) time.Duration{
			func(o outage) time.Duration { return o.client },
			func(o outage) time.Duration { return o.client - o.answered },
			func(o outage) time.Duration { return o.live },
			func(o outage) time.Duration { return o.answered },
		} {
			slices.SortFunc(list, func(x, y outage) int { return int(of(x) - of(y)) })
			if n := len(list); n > 0 {
				fmt.Fprintf(&b, " %6d %6d", of(list[n/2]).Milliseconds(), of(list[n*99/100]).Milliseconds())
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(s.outages)) {
		row(name, s.outages[name])
	}
	row("all", all)
	return b.String()
}

package nativetest

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/internal/judge"
	"github.com/duet-ft/duet/image/internal/native"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/target/proxy"
)

// draw is something that an owner does, or that breaks.
type draw struct {
	name  string
	uses  int                          // what no other draw may use meanwhile
	needs func(s *site, host int) bool // nil: it is always possible
	run   func(*episode)
}

// What draws use: of their host, and of the pair.
const (
	itsPower = 1 << iota
	itsCables
	itsPath
	itsDrain
	itsSettings
	itsDisk
	theNAS
	theVM
	theGateway    // if both hosts lose it, they take it to be down
	theMains      // if both hosts lose them, the pair shuts down
	theSecondCopy // of a mirror: one disk loses data
	theSize       // of a mirror's disks

	ofHost, ofPair = theNAS - 1, theNAS | theVM | theGateway | theMains | theSecondCopy | theSize
)

var slow = proxy.Mode{Delay: 100 * time.Millisecond}

var kill = draw{"kill when protected", itsPower, isPrimary, (*episode).killWhenProtected}

var draws = []draw{
	{"power loss", itsPower, nil, (*episode).losePower},
	kill, kill, kill, // as it fits only one host, and not always
	{"hang", itsPower, nil, func(e *episode) { e.while(func(w *world, on bool) { w.Hosts[e.host].Hangs = on }) }},
	{"daemon killed", itsPower, nil, strike(native.KillDaemon)},
	{"process killed", itsPower, nil, strike(native.KillVM)},
	{"PCIe error", itsPower, nil, strike(native.PCIeError)},
	pull("clients"), pull("direct"), pull("storage"),
	pull("clients+direct"), pull("clients+storage"), pull("direct+storage"), pull("clients+direct+storage"),
	deaden("switch port dead", false), deaden("card hangs", true),
	troubledPath("slow path", slow), troubledPath("logins refused", proxy.Mode{Cut: true}),
	troubledNAS("NAS slow", slow), troubledNAS("NAS stalls", proxy.Mode{Stall: true}),
	troubledNAS("NAS full", proxy.Mode{Refuse: proxy.Full}),
	{"NAS restarts", theNAS, nil, (*episode).restartNAS},

	{"drain", itsDrain, reachable, (*episode).drain},
	{"restart", itsPower, reachable, func(e *episode) { e.proceed(); e.restart() }},
	{"settings on trial", itsSettings | itsPower, reachable, (*episode).trySettings},
	{"copy of the volume", ofHost | ofPair, healthy, (*episode).useCopy},
	{"move to a copy", ofHost | ofPair, untouched, alone((*episode).moveToCopy)},
	{"LUN put back", itsSettings | theNAS | theVM, hasTwoCopies, (*episode).putBackLUN},
	{"on battery", theMains, nil, (*episode).onBattery},
	{"battery low", theMains | itsPower, nil, (*episode).batteryLow},
	{"replacement", ofHost, canPair, (*episode).replace},
	{"switchover", 0, isPrimary, (*episode).switchOver},
	{"growth", theVM, reachable, (*episode).grow},
	{"snapshot", theVM, reachable, (*episode).takeSnapshot},
	{"rollback", theVM, reachable, (*episode).rollBack},
	{"backup", theVM, reachable, (*episode).backUp},
	{"restore", theVM, reachable, (*episode).restore},
	{"rename", theVM, reachable, (*episode).rename},
}

func reachable(s *site, host int) bool {
	h := s.facts().Hosts[host]
	return h.Up() && !h.NoClients
}

func isPrimary(s *site, host int) bool { return s.facts().Linked() && s.status(host).Live }

func healthy(s *site, host int) bool {
	return s.facts() == judge.Facts{} && s.status(host).Is == api.IsProtected
}

// canPair wants a partner that nothing is being done to: pairing takes both hosts.
func canPair(s *site, host int) bool {
	for _, e := range s.episodes {
		if e.uses&(itsPower|itsSettings) != 0 {
			return false
		}
	}
	return s.facts().Hosts[1-host] == judge.Host{} && ask(s, (*judge.Judge).Settled)
}

// while does a harm for as long as the episode is held.
func (e *episode) while(set func(w *world, on bool)) {
	e.harm(func(w *world) { set(w, true) })
	e.hold()
	e.repair(func(w *world) { set(w, false) })
}

func (e *episode) losePower() {
	if e.facts().Linked() {
		e.status(e.host) // what it says right now counts
	}
	e.while(func(w *world, on bool) { w.Hosts[e.host].Off = on })
}

// killWhenProtected strikes at the first moment at which either host says so.
func (e *episode) killWhenProtected() {
	begun, asked := time.Now(), e.random.IntN(2)
	e.await(func() bool {
		e.status(asked)
		return ask(e.site, (*judge.Judge).Protected) || time.Since(begun) > 2*judge.NoticedWithin
	})
	e.harm(func(w *world) { w.Hosts[e.host].Off = true })
	e.settle()
	e.repair(func(w *world) { w.Hosts[e.host].Off = false })
}

func strike(request string) func(*episode) {
	return func(e *episode) {
		e.harm(func(*world) {})
		e.report(request, e.machine(e.host).Native().Do(request)) // the process may not be there
	}
}

func pull(cables string) draw {
	return draw{cables + " pulled", itsCables, nil, func(e *episode) {
		e.while(func(w *world, on bool) {
			h, has := &w.Hosts[e.host], func(cable string) bool { return on && strings.Contains(cables, cable) }
			h.NoClients, h.NoCable, h.NoVolume = has("clients"), has("direct"), has("storage")
		})
	}}
}

// deaden has the port to the clients lose all frames, but not its carrier.
func deaden(name string, alsoDirect bool) draw {
	return draw{name, itsCables | theGateway, nil, func(e *episode) {
		e.while(func(w *world, on bool) {
			w.carrier[e.host], w.Hosts[e.host].NoClients, w.Hosts[e.host].NoCable = on, on, on && alsoDirect
		})
	}}
}

func troubledPath(name string, m proxy.Mode) draw {
	return draw{name, itsPath, nil, func(e *episode) {
		e.while(func(w *world, on bool) { w.paths[e.host] = map[bool]proxy.Mode{true: m}[on] })
	}}
}

func troubledNAS(name string, m proxy.Mode) draw {
	return draw{name, theNAS, nil, func(e *episode) {
		e.while(func(w *world, on bool) { w.nas = map[bool]proxy.Mode{true: m}[on] })
	}}
}

func (e *episode) restartNAS() {
	e.while(func(w *world, on bool) {
		if w.nas.Cut = on; on {
			e.must(e.Target.Kill())
		} else {
			e.must(e.Target.Restart(e.t.Context()))
		}
	})
}

// report logs how a request has ended, and returns whether it has succeeded. Any may be refused.
func (e *episode) report(what string, err error) bool {
	e.log("  %v: %s: %v", e, what, err)
	return err == nil
}

func errorOf[T any](_ T, err error) error { return err }

func unless(holds bool, complaint string) error {
	if holds {
		return nil
	}
	return errors.New(complaint)
}

// insist repeats a request until it succeeds. The judge decides when that takes too long.
func (e *episode) insist(what string, try func() error) {
	for e.ctx.Err() == nil {
		err := try()
		if now := fmt.Sprint(what, ": ", err); e.waitsFor.Swap(now) != now {
			e.report(what, err)
		}
		if err == nil {
			return
		}
		e.sleep(statusEvery / 2)
	}
}

func (e *episode) drain() {
	e.harm(func(w *world) { w.Hosts[e.host].Drained = true })
	e.proceed()
	if e.report("drain", errorOf(e.api(e.host).Drain(e.ctx))) {
		e.hold()
	}
	e.insist("undrain", func() error { return errorOf(e.api(e.host).Undrain(e.ctx)) })
	e.repair(func(w *world) { w.Hosts[e.host].Drained = false })
}

// leave has start shut the host down, unless it returns false, and switches it on again. A host
// that is still on after patience loses its power: the model guest ignores its power button.
func (e *episode) leave(start func() bool, whileOff func()) {
	const patience = 15 * time.Second
	e.harm(func(w *world) { w.Hosts[e.host].Leaving = true })
	if start() {
		begun := time.Now()
		e.await(func() bool { return e.machine(e.host).Off() != nil || time.Since(begun) > patience })
		e.log("  %v: is off; by itself: %v", e, e.machine(e.host).Off() != nil)
		e.harm(func(w *world) { w.Hosts[e.host].Off = true })
		whileOff()
	}
	e.repair(func(w *world) { w.Hosts[e.host].Off, w.Hosts[e.host].Leaving = false, false })
}

func (e *episode) restart() {
	e.leave(func() bool {
		_, err := e.api(e.host).ShutdownHost(e.ctx, "", false)
		return e.report("shutdown", err) || !errors.As(err, new(*api.Error))
	}, func() {})
}

func (e *episode) onBattery() {
	e.harm(func(*world) {})
	e.proceed()
	e.ups.Set(pairlab.Names[e.host], "OB")
	e.hold()
	e.ups.Set(pairlab.Names[e.host], "OL")
	e.insist("mains", func() error {
		h, err := e.api(e.host).Host(e.ctx)
		return cmp.Or(err, unless(h.UPSReason == "", "the host hasn't noticed"))
	})
}

func (e *episode) batteryLow() {
	e.proceed()
	name := pairlab.Names[e.host]
	e.leave(func() bool { e.ups.Set(name, "OB LB"); return true }, func() { e.ups.Set(name, "OL") })
}

// setVolume changes a field for one host, and restarts the host into the trial.
func (e *episode) setVolume(field string, value any) bool {
	patch, _ := json.Marshal(map[string]any{"volume": map[string]any{field: value}}) // it can't fail
	s, err := e.api(e.host).ChangeSettings(e.ctx, patch, api.SettingsChange{Alone: true})
	if e.report(string(patch), err) && len(s.Restart) > 0 {
		e.restart()
	}
	return err == nil
}

// decide confirms or undoes the change. One that has never come into effect can only be undone.
func (e *episode) decide(confirm bool) {
	e.insist("decision", func() error {
		switch s, err := e.api(e.host).Settings(e.ctx, ""); {
		case err != nil || s.Unconfirmed == nil:
			return err
		case confirm && s.Unconfirmed.SecondsLeft != nil:
			return errorOf(e.api(e.host).ConfirmSettings(e.ctx, ""))
		}
		return errorOf(e.api(e.host).UndoSettings(e.ctx, ""))
	})
}

func (e *episode) trySettings() {
	e.tell(func(j *judge.Judge) { j.Disturb(time.Now()) })
	e.proceed()
	now, _ := e.api(e.host).Settings(e.ctx, "") // the change then fails, too
	if e.setVolume("digests", !strings.Contains(strings.ReplaceAll(string(now.Fields), " ", ""), `"digests":true`)) {
		e.hold()
	}
	e.decide(e.random.IntN(2) == 0)
}

// useCopy is the mistake of moving one host to a replica of the LUN while the VM runs.
func (e *episode) useCopy() {
	if e.setVolume("portal", copyVolume(e.ctx, e.t, e.Pair, e.units[e.host])) {
		e.decide(true)
	}
}

func (e *episode) replace() {
	e.replaced.Add(1)
	e.harm(func(w *world) { w.Hosts[e.host].Off = true })
	e.repair(func(w *world) {
		ctx, cancel := context.WithTimeout(e.ctx, judge.CleanWithin)
		defer cancel()
		e.must(e.Replace(ctx, pairlab.Names[e.host]))
		w.Hosts[e.host].Off = false
	})
}

func (e *episode) switchOver() {
	disturb := func(j *judge.Judge) { j.Disturb(time.Now()) }
	e.tell(disturb)
	defer e.tell(disturb)
	e.proceed()
	e.report("switchover", e.api(e.host).Switchover(e.ctx, e.status(e.host).Name))
}

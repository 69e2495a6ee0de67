package main

import (
	"context"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"time"

	"github.com/google/renameio/v2"

	"github.com/duet-ft/duet/appliance/esp"
	"github.com/duet-ft/duet/appliance/update/schedule"
	"github.com/duet-ft/duet/appliance/update/trial"
	"github.com/duet-ft/duet/hvd/api"
)

const (
	stateFile    = trial.File       // trial.State
	scheduleFile = "schedule.json"  // schedule.Schedule
	askLimit     = 5 * time.Second  // for the daemon's answer
	admitLimit   = 15 * time.Second // for its policy's, which waits for other programs
)

// loader is told which release boots; variables are one.
type loader interface {
	once(entry string) error
	forgot() bool
	clear() error
}

// program is what there is to an update on this host. Fields above mu never change.
type program struct {
	dir     string // of its files
	slots   *slots // nil: this host can't be updated, for the reason in trouble
	loader  loader
	daemon  daemon
	restart func() error         // doesn't return if all goes well
	uptime  func() time.Duration // since the host's start
	say     func(line string)
	root    ed25519.PublicKey // that vouches for releases
	trouble string            // why the host takes no updates

	mu       sync.Mutex
	m        *trial.Machine
	kept     trial.State
	speaks   int  // the highest version of the link that the partner speaks; 0: not known
	second   bool // the partner's name comes first
	schedule *schedule.Schedule
	resync   resync
	wrong    string // what was complained of last
}

// read returns the state as it was kept.
func (p *program) read() (s trial.State) {
	b, err := os.ReadFile(filepath.Join(p.dir, stateFile))
	if err == nil {
		err = json.Unmarshal(b, &s)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		p.say(fmt.Sprintf("%s can't be read, which doesn't matter for the release that runs: %v", stateFile, err))
		return trial.State{}
	}
	return s
}

// begin finds out what came of the last restart.
func (p *program) begin() error {
	s := p.read()
	if b, err := os.ReadFile(filepath.Join(p.dir, scheduleFile)); err == nil {
		if x, err := schedule.Parse(b); err != nil {
			p.say(err.Error())
		} else {
			p.schedule = &x
		}
	}
	slot, waits := esp.Slot(s.Slot), s.Phase == trial.Staged || s.Phase == trial.Leaving
	var why error
	if s.Phase != trial.Idle {
		why = p.slots.holds(slot)
		// What isn't there, or would lie where the running release does, is on the disk that the host ran from before.
		if errors.Is(why, esp.ErrNone) || waits && slot == p.slots.running {
			s = trial.State{Drained: s.Drained, Runs: s.Runs, Aside: s.Aside}
		}
	}
	def, err := p.slots.usual()
	if err != nil {
		return err
	}
	p.m = trial.New(s, trial.Boot{
		Running: int(p.slots.running), Default: int(def), Forgot: s.Phase == trial.Restarting && p.loader.forgot(),
		Unreadable: why,
	})
	if err := p.loader.clear(); err != nil {
		p.say(err.Error())
	}
	p.kept = s
	if err := p.keep(); err != nil {
		p.say(err.Error())
	}
	return nil
}

// keep writes the state down if it has changed, and tells what is new. p.mu is held.
func (p *program) keep() error {
	if reflect.DeepEqual(p.kept, p.m.State) {
		return nil
	}
	b, err := json.MarshalIndent(p.m.State, "", "  ")
	if err != nil {
		return err
	}
	if err := renameio.WriteFile(filepath.Join(p.dir, stateFile), b, 0o600, renameio.IgnoreUmask()); err != nil {
		return fmt.Errorf("the state of the update can't be kept: %w", err)
	}
	if p.m.Phase != p.kept.Phase {
		p.say(strings.TrimSpace(fmt.Sprintf("%s %s", p.m.Phase, p.m.Bundle.Version)))
	}
	if p.m.Last != p.kept.Last && p.m.Last != "" {
		p.say(p.m.Last)
	}
	p.kept = p.m.State
	p.kept.Before = append([]string(nil), p.m.Before...)
	p.kept.Aside = append([]trial.Aside(nil), p.m.Aside...)
	return nil
}

// look asks the daemon how the host is.
func (p *program) look(ctx context.Context) trial.Health {
	ctx, cancel := context.WithTimeout(ctx, askLimit)
	defer cancel()
	health, host := look(ctx, p.daemon)
	var status api.Status
	if host.OnMirror {
		var err error
		if status, err = p.daemon.Status(ctx); err != nil {
			health.Is[trial.Daemon] = api.OneLine(err.Error())
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if status.Mirror != nil {
		p.resync.addMirror(&health, status, p.uptime())
	}
	if health.Is[trial.Daemon] == "" {
		p.speaks, p.second = host.PeerProtocol, host.Peer != "" && host.Peer < host.Name
	}
	return health
}

// watches says whether something is under way.
func (p *program) watches() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.m.Watches()
}

// question returns what the policy is to be asked before the next step.
func (p *program) question() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.m.Question()
}

// decide returns the next step. Before a reboot it hands the mirror over and asks the policy once
// more. p.mu is held, but released meanwhile, so the machine then decides again.
func (p *program) decide(ctx context.Context, health trial.Health) (trial.Do, error) {
	now := p.uptime()
	do := p.m.Tick(health, now)
	if do != trial.Try && do != trial.Restart {
		return do, nil
	}
	forced := p.m.Forced()
	p.mu.Unlock()
	err := p.leaveMirror(ctx, health, forced)
	if err == nil && !forced {
		health.Policy, _ = p.admit(ctx, api.ActionReboot)
	}
	p.mu.Lock()
	if err != nil {
		return trial.Nothing, err
	}
	return p.m.Tick(health, now), nil
}

// tick takes the next step of an update or a restart.
func (p *program) tick(ctx context.Context) {
	health := p.look(ctx)
	health.Policy, _ = p.admit(ctx, p.question()) // The machine has a rule for a silent daemon.
	p.mu.Lock()
	defer p.mu.Unlock()
	do, err := p.decide(ctx, health)
	if err != nil {
		p.complain(err)
		return
	}
	switch do {
	case trial.Try:
		p.m.Trying()
	case trial.Drain: // whose answer may be lost, with this program or the host: nobody would have the guests back then
		p.m.Did(do)
	}
	err = p.keep()
	// A bad try would not be counted, and nobody would have the guests back.
	if err != nil && (do == trial.Try || do == trial.Drain && p.m.Leaves()) {
		p.m.Untried(err.Error())
		p.complain(err)
		return
	}
	if err != nil && do == trial.Drain && p.m.Restarts() {
		p.m.Stay(err.Error())
		p.complain(err)
		return
	}
	// With a /perm that can't be written a trial ends as well: what is the default isn't kept there.
	if failed := p.do(ctx, do); failed != nil {
		p.complain(failed)
		return
	}
	p.m.Did(do)
	p.complain(errors.Join(err, p.keep()))
}

// complain tells what is wrong, once.
func (p *program) complain(err error) {
	line := ""
	if err != nil {
		line = api.OneLine(err.Error())
	}
	if line != "" && line != p.wrong {
		p.say(line)
	}
	p.wrong = line
}

func (p *program) do(ctx context.Context, do trial.Do) error {
	ctx, cancel := context.WithTimeout(ctx, askLimit)
	defer cancel()
	switch do {
	case trial.Drain:
		_, err := p.daemon.Drain(ctx)
		return err
	case trial.Undrain:
		_, err := p.daemon.Undrain(ctx)
		return err
	case trial.Try:
		if err := p.loader.once(esp.Slot(p.m.Slot).Entry()); err != nil {
			p.m.Untried(err.Error())
			return errors.Join(err, p.loader.clear(), p.keep())
		}
		return p.restart()
	case trial.Restart:
		return p.restart()
	case trial.Keep:
		return p.slots.keep()
	}
	return nil
}

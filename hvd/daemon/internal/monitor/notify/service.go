package notify

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/alert"
	"github.com/duet-ft/duet/hvd/durable"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/writebehind"
)

const (
	// attemptLimit bounds a delivery. Some mail servers delay their greeting on purpose.
	attemptLimit = time.Minute
	// TestLimit bounds a test delivery, for which a user waits.
	TestLimit = 20 * time.Second
	// beat is the heartbeat's index in the arrays of channels.
	beat = alert.Channels
	// beatRetry is the longest pause after a heartbeat that has failed.
	beatRetry = 30 * time.Second
)

type Config struct {
	Host     string // this host's name
	HostJSON string // the path of host.json, whose directory has the files
	// Tell sends a report to the partner's Hear. It must return within seconds.
	Tell func(context.Context, alert.Report) error
	// Log logs a line about a topic. It may be called with the same line repeatedly.
	Log func(topic, line string)
}

// Service runs a host's alerts. Its methods may be called concurrently.
type Service struct {
	cfg      Config
	samples  chan sample
	reports  chan struct{} // signals that a report is due
	attempts sync.WaitGroup

	mu       sync.Mutex
	core     *alert.Core
	writer   *writebehind.Writer // nil until Run
	settings *hostcfg.Alerts
	damaged  error // why alerts.json can't be used
	senders  [beat + 1]*sender
	states   [beat + 1]api.AlertChannel
	health   [beat + 1]health
	beating  bool
	nextBeat time.Time
}

type sample struct {
	at     time.Time
	status api.Status
	events []api.Event
}

// New reads the settings and the ledger.
func New(cfg Config) *Service {
	s := &Service{cfg: cfg, samples: make(chan sample, 1), reports: make(chan struct{}, 1)}
	var ledger []alert.Entry
	if b, err := os.ReadFile(s.ledgerPath()); err != nil || json.Unmarshal(b, &ledger) != nil {
		ledger = nil // the partner has a copy
	}
	s.core = alert.New(rand.Uint64()|1, ledger)
	s.Reload()
	s.recallFaults()
	return s
}

func (s *Service) ledgerPath() string {
	return filepath.Join(filepath.Dir(s.cfg.HostJSON), ".alerts-ledger.json")
}

// Reload reads the settings again.
func (s *Service) Reload() {
	settings, err := hostcfg.LoadAlerts(s.cfg.HostJSON)
	if err != nil {
		settings, err = &hostcfg.Alerts{}, fmt.Errorf("alerts.json of host %s can't be used: %w", s.cfg.Host, err)
		s.cfg.Log("alerts.json", err.Error())
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.settings
	s.settings, s.damaged, s.senders, s.nextBeat = settings, err, senders(settings), time.Time{}
	for ch, to := range s.senders {
		kind := "heartbeat"
		if ch := alert.Channel(ch); ch != beat {
			kind = ch.String()
			s.core.Configure(ch, to != nil)
		}
		if before != nil && sameChannel(before, settings, ch) {
			continue
		}
		s.health[ch] = health{}
		s.states[ch] = api.AlertChannel{Host: s.cfg.Host, Kind: kind}
		if to != nil {
			s.states[ch].Target = to.target
		}
	}
}

// Observe queues the status and the events at now, or drops them if the queue is full.
func (s *Service) Observe(now time.Time, status api.Status, events ...api.Event) {
	select {
	case s.samples <- sample{now, status, events}:
	default:
	}
}

// Run works until ctx ends, which also ends the attempts under way.
func (s *Service) Run(ctx context.Context) {
	writer := s.startWriter()
	defer writer.Close()
	defer s.attempts.Wait()
	s.attempts.Go(func() { s.keepReporting(ctx) })
	for {
		select {
		case <-ctx.Done():
			return
		case next := <-s.samples:
			s.step(ctx, next.at, next.status, next.events...)
		}
	}
}

func (s *Service) step(ctx context.Context, now time.Time, status api.Status, events ...api.Event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.core.Observe(now, status, s.settings.After(), events...)
	for ch := range alert.Channels {
		if m, ok := s.core.Next(ch); ok {
			s.start(ctx, ch, m, func(delivered bool) { s.core.Done(ch, delivered) })
		}
		s.check(ctx, ch, now, status.Host)
	}
	// Each heartbeat needs a new status, so a host too stuck to send alerts stops sending it.
	if h := s.settings.Heartbeat; h != nil && !s.beating && !now.Before(s.nextBeat) && !s.silenced() {
		s.beating, s.nextBeat = true, now.Add(h.Interval())
		s.start(ctx, beat, alert.Message{}, func(delivered bool) {
			s.beating = false
			if !delivered && s.nextBeat.Sub(now) > beatRetry {
				s.nextBeat = now.Add(beatRetry)
			}
		})
	}
	s.changed()
}

// start begins an attempt. The lock must be held, and is held when done is called.
func (s *Service) start(ctx context.Context, ch alert.Channel, m alert.Message, done func(delivered bool)) {
	to := s.senders[ch]
	s.attempts.Go(func() {
		err := to.attempt(ctx, m, attemptLimit)
		if err != nil && ctx.Err() != nil {
			return
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.note(ch, to, err)
		done(err == nil || errors.Is(err, errPartly))
		s.changed()
	})
}

// note keeps the outcome of an attempt, unless the settings have changed since. The lock is held.
func (s *Service) note(ch alert.Channel, to *sender, err error) {
	if to != s.senders[ch] {
		return
	}
	state := &s.states[ch]
	failed := state.Error != ""
	*state = outcome(*state, err)
	s.health[ch].note(err)
	switch topic := "alerts by " + state.Kind; {
	case err != nil && !failed: // once: the text may differ at each attempt
		s.cfg.Log(topic, topic+": "+state.Error)
	case err == nil && failed:
		s.cfg.Log(topic, topic+" work again")
	}
}

func outcome(state api.AlertChannel, err error) api.AlertChannel {
	state.Error = ""
	if err != nil {
		state.Error = api.OneLine(err.Error())
	}
	if err == nil || errors.Is(err, errPartly) {
		state.Delivered = new(time.Now().UTC())
	}
	return state
}

// changed schedules a report to the partner and a write of the ledger. The lock must be held.
func (s *Service) changed() {
	s.writer.Wake()
	select {
	case s.reports <- struct{}{}:
	default:
	}
}

func (s *Service) keepReporting(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.reports:
		}
		for more := true; more; {
			s.mu.Lock()
			r := s.core.Report()
			s.mu.Unlock()
			if s.cfg.Tell(ctx, r) != nil { // the partner is down, or its release is older
				break
			}
			s.mu.Lock()
			s.core.Acknowledged(r)
			s.mu.Unlock()
			more = r.More
		}
	}
}

// Hear merges the partner's report. The ledger is written after the next status.
func (s *Service) Hear(r alert.Report) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.core.Hear(r)
}

func (s *Service) startWriter() *writebehind.Writer {
	s.mu.Lock()
	defer s.mu.Unlock()
	stored, retryAt := s.core.Changes(), time.Time{}
	s.writer = writebehind.Start(writebehind.Work{
		Due: func() time.Duration {
			s.mu.Lock()
			defer s.mu.Unlock()
			if s.core.Changes() == stored {
				return writebehind.Never
			}
			return max(0, time.Until(retryAt))
		},
		Write: func() (bool, error) {
			s.mu.Lock()
			changes, ledger := s.core.Changes(), s.core.Ledger()
			s.mu.Unlock()
			if changes == stored {
				return false, nil
			}
			b, err := json.Marshal(ledger)
			if err == nil {
				err = durable.WriteFile(s.ledgerPath(), b)
			}
			if err != nil {
				retryAt = time.Now().Add(writebehind.RetryEvery)
				return true, err
			}
			stored = changes
			return true, nil
		},
		Report: func(err error) {
			if err != nil {
				s.cfg.Log("alerts' ledger", "alerts may be repeated after a restart: "+err.Error())
			}
		},
	})
	return s.writer
}

// List returns the pair's alerts, and this host's channels.
func (s *Service) List() (list api.Alerts) {
	s.mu.Lock()
	defer s.mu.Unlock()
	list.Active, list.Resolved = s.core.List()
	list.Channels = []api.AlertChannel{}
	for ch, state := range s.states {
		if s.senders[ch] == nil {
			continue
		}
		if ch := alert.Channel(ch); ch != beat {
			state.Queued = s.core.Queued(ch)
		} else if s.silenced() {
			state.Error = "withheld while this host can't deliver alerts"
		}
		list.Channels = append(list.Channels, state)
	}
	return list
}

// Test tries all of this host's channels at once.
func (s *Service) Test(ctx context.Context, h api.Host) []api.AlertChannel {
	s.mu.Lock()
	all, states := s.senders, s.states
	s.mu.Unlock()
	m := alert.Test(h, time.Now())
	var attempts sync.WaitGroup
	for ch, to := range all {
		if to == nil {
			continue
		}
		attempts.Go(func() {
			err := to.attempt(ctx, m, TestLimit)
			states[ch].Delivered = nil
			states[ch] = outcome(states[ch], err)
			s.mu.Lock()
			defer s.mu.Unlock()
			if ctx.Err() == nil {
				s.note(alert.Channel(ch), to, err)
			}
		})
	}
	attempts.Wait()
	var results []api.AlertChannel
	for ch, to := range all {
		if to != nil {
			results = append(results, states[ch])
		}
	}
	return results
}
